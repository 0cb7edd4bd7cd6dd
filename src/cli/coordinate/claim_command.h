// The common part of `conclave lock` and `conclave elect`, which acquire a claim and optionally run a command. The
// claim is released when the supervisor (process/supervisor.h) reports the command's end.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/framework/common.h"

namespace conclave::cli {

struct Candidacy {
  std::string value;
  int32_t priority = 0;
  bool restarts = false;  // campaign again after the leadership was lost
};

struct ClaimArguments {
  ConnectionFlags common;
  std::string name;
  Duration ttl = std::chrono::seconds(15);
  Duration wait{-1};   // negative means no limit
  Duration grace{-1};  // negative selects the default
  int not_acquired_code = kNotAcquired;
  std::vector<std::string> command;
  bool leaves_only_helpers = false;
  std::optional<Candidacy> candidacy;  // set for an election
  // The remaining fields apply only to locks.
  Duration lock_delay{0};
  std::string note;
  bool try_once = false;
  bool is_shared = false;
  uint32_t at_once = 1;
  Duration once_per{-1};  // negative if the command runs each time
};

// Call it before starting any thread.
[[nodiscard]] Outcome<> run_claim_command(const ClaimArguments& arguments);

}  // namespace conclave::cli
