// The suite "namespaces": three teams share a cluster, and two of them do their worst.
#pragma once

namespace conclave::sim {

void add_namespaces_suite();

}  // namespace conclave::sim
