// The suite `names`: locks, elections, groups, queues and busy keys have nested names, and holders are broken.
// Deletes race acquisitions, and puts race the declarations of queues.
#pragma once

namespace conclave::sim {

void add_names_suite();

}  // namespace conclave::sim
