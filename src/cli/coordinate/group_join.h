// Implements `conclave group join`, which keeps a command in a group while it is healthy. The command does not depend
// on the membership: it starts before the join, and losing the membership never stops it.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "cli/framework/common.h"

namespace conclave::cli {

struct JoinArguments {
  ConnectionFlags common;
  std::string group;
  std::string member;
  std::string value;
  Duration ttl = std::chrono::seconds(15);
  std::string check;
  Duration check_interval = std::chrono::seconds(2);
  std::vector<std::string> command;
  bool leaves_only_helpers = false;
};

// Call it before starting any thread.
[[nodiscard]] Outcome<> run_group_join(const JoinArguments& arguments);

}  // namespace conclave::cli
