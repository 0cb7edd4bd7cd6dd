// Reads the namespaces with the load of all servers added up.
#pragma once

#include <string>
#include <vector>

#include "cli/calls/endpoints.h"
#include "conclave/v1/namespaces.pb.h"

namespace conclave::cli {

struct NamespaceSurvey {
  std::vector<v1::NamespaceDescription> namespaces;  // by name, and "default" last
  std::vector<std::string> missing_servers;          // their load is not included
  // Only a user who may see all namespaces may see "default".
  [[nodiscard]] bool is_partial() const { return namespaces.empty() || namespaces.back().name() != "default"; }
  // Names the missing servers, or returns an empty string.
  [[nodiscard]] std::string describe_missing_load() const;
};

// Also asks the servers that are not among the endpoints, because a team does its harm wherever it is connected. An
// empty `name` selects all namespaces that the user may see.
[[nodiscard]] Outcome<NamespaceSurvey> survey_namespaces(Endpoints& cluster, const std::string& name = {});
// For commands that are not about namespaces. The result is empty if the cluster has none.
[[nodiscard]] Outcome<NamespaceSurvey> survey_namespaces_if_any(Endpoints& cluster);

}  // namespace conclave::cli
