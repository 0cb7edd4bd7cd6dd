// Formats messages, writes and states as short text, for test traces and simulation logs.
#pragma once

#include <string>

#include "raft/message.h"
#include "raft/raft.h"
#include "raft/step.h"

namespace conclave::raft {

[[nodiscard]] std::string describe(Position position);           // term and index, such as "2:7"
[[nodiscard]] std::string describe(const EntrySlices& entries);  // for example "[5..7 t2]"
// for example "1->2 t3 append prev 2:7 commit 5 round 4 [8..9 t3]"
[[nodiscard]] std::string describe(const Message& message);
[[nodiscard]] std::string describe(const Write& write);
[[nodiscard]] std::string describe(const Status& status);

}  // namespace conclave::raft
