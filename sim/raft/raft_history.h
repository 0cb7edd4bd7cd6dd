// A linearizability checker for the raft suites. Every reply carries its log index, which gives the order of the
// operations. The checker sorts by index, replays the log on a RegisterMachine and verifies real-time order, in O(n log
// n).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/entry.h"
#include "base/time.h"
#include "sim/raft/register_machine.h"

namespace conclave::sim {

enum class Outcome : uint8_t {
  kUnknown,  // the operation may or may not take effect
  kDone,
  kRefused,  // known never to take effect
};

struct Operation {
  bool is_read = false;
  Command command;  // a read uses only the client, sequence and register
  Instant called_at{};
  Instant returned_at{};  // set if the outcome is kDone
  Outcome outcome = Outcome::kUnknown;
  LogIndex index;      // the index of a completed write, or the applied index that a completed read saw
  ApplyResult result;  // the result of a completed write
  uint64_t value = 0;  // the result of a completed read
};

struct HistoryOptions {
  // Turn this off if clocks drift beyond the supported bound. Reads may then be stale, but must still match their
  // index.
  bool checks_read_freshness = true;
};

// Returns the first violation, or "". `committed[i]` is the entry at index i + 1, and must cover every index in a
// reply.
[[nodiscard]] std::string check_linearizability(const std::vector<Operation>& operations,
                                                const std::vector<Entry>& committed,
                                                const HistoryOptions& options = {});

}  // namespace conclave::sim
