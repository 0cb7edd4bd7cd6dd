// Stores the result for each task of an EnqueueMany or a DoneMany, on the session's lease. A retry must get the same
// answer, which the tasks cannot tell once they are gone. Nothing is stored if all results are zero, which is success.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "coordination/common/command_builder.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

struct PartResults {
  uint64_t sequence = 0;
  std::vector<uint8_t> results;  // each a v1::EnqueueResult or a v1::DoneResult
  friend bool operator==(const PartResults&, const PartResults&) = default;
};
// A session has one slot for each operation that it can have in flight.
[[nodiscard]] std::string part_results_key(LeaseId lease, uint64_t sequence);
[[nodiscard]] std::string encode(const PartResults& record);
[[nodiscard]] bool decode(ByteView bytes, PartResults& out);

// Returns false, and adds nothing, if all parts have succeeded.
bool add_part_results(SessionId session, const PartResults& record, CommandBuilder& command);
// Returns an empty list if all parts have succeeded. The operation must have been applied.
[[nodiscard]] std::vector<uint8_t> find_part_results(const keyspace::View& view, SessionId session, uint64_t sequence);

}  // namespace conclave::coordination
