// Shows namespaces.
#pragma once

#include <vector>

#include "cli/calls/cluster_queries.h"
#include "cli/namespace/survey.h"

namespace conclave::cli {

// Puts those first that are refused, and then those that have the largest share of something.
void sort_busiest_first(std::vector<v1::NamespaceDescription>& namespaces);

[[nodiscard]] Row namespace_row(const v1::NamespaceDescription& space);
[[nodiscard]] Outcome<Listing> query_namespaces(Endpoints& cluster, const Query& query);

}  // namespace conclave::cli
