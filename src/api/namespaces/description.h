// Describes namespaces, for the service conclave.v1.Namespaces and for the metrics.
#pragma once

#include <string>

#include "api/call/context.h"
#include "conclave/v1/namespaces.pb.h"

namespace conclave::api {

// `space` is null for "default".
[[nodiscard]] v1::NamespaceDescription describe_namespace(Context& context, const keyspace::Namespace* space);
// Copies the limits that are set.
void merge_limits(const v1::NamespaceLimits& limits, keyspace::NamespaceRecord& record);
// Appends lines in the text format of Prometheus, if there are namespaces.
void add_namespace_metrics(Context& context, std::string& out);

}  // namespace conclave::api
