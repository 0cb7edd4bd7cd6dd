// Diagnoses a cluster. It combines the problems that the servers report with those that only a client can detect.
#pragma once

#include <string>
#include <vector>

#include "cli/calls/endpoints.h"

namespace conclave::cli {

struct Diagnosis {
  std::vector<v1::Finding> findings;  // the worst first
  std::vector<std::string> checked;   // what could be examined, such as "servers: 3"
  bool has_quorum = false;
  bool is_partial = false;  // access control may have hidden something
  v1::StatusResponse view;
};

// Runs all checks. A lock waiter or a queued task that has waited `long_wait` or longer is reported as a finding. Fails
// if access control refuses the user.
[[nodiscard]] Outcome<Diagnosis> diagnose(Endpoints& cluster, Duration long_wait, bool hides_notes = false);
[[nodiscard]] std::string as_text(const Diagnosis& diagnosis);
[[nodiscard]] std::string as_json(const Diagnosis& diagnosis);

}  // namespace conclave::cli
