// Shows namespaces, and finds those that need attention.
#pragma once

#include <vector>

#include "cli/calls/cluster_queries.h"
#include "cli/namespace/survey.h"

namespace conclave::cli {

// Reports the namespaces that are refused, nearly full or closed, and those that use most of something.
[[nodiscard]] std::vector<v1::Finding> namespace_findings(const NamespaceSurvey& survey);
// Puts those first that are refused, and then those that have the largest share of something.
void sort_busiest_first(std::vector<v1::NamespaceDescription>& namespaces);

[[nodiscard]] Row namespace_row(const v1::NamespaceDescription& space);
[[nodiscard]] Outcome<Listing> query_namespaces(Endpoints& cluster, const Query& query);

}  // namespace conclave::cli
