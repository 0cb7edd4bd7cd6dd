// Keeps a pool's records in step with what they are about: a drain outlasts its worker's session by a day, a weight
// ends with its item, and all records end with the pool.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "coordination/common/command_builder.h"
#include "coordination/work/pool_records.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// Returns whether the worker has the mark of a drain, or the timer that takes its place.
[[nodiscard]] bool is_drain_remembered(const keyspace::View& view, const WorkerName& name);
[[nodiscard]] std::vector<std::string> remembered_drains(const keyspace::View& view, ByteView pool);
// Accepts the key of a drain's mark or timer.
[[nodiscard]] std::optional<WorkerName> parse_drain_record_key(ByteView key);
// Adds the guards and operations after which the worker has no such timer, and a mark only if `is_drained`.
void add_drain_mark(const keyspace::View& view, const WorkerName& name, bool is_drained, CommandBuilder& command);

// ---- For the leader. Each call adds a bounded number of operations. ----

// These two return whether they have added any.
[[nodiscard]] bool add_timers_of_absent_drains(const keyspace::View& view, ByteView pool, CommandBuilder& command);
[[nodiscard]] bool add_erasures_of_weights(const keyspace::View& view, ByteView pool,
                                           const std::set<std::string, std::less<>>& items, CommandBuilder& command);
[[nodiscard]] bool add_erasures_of_offers(const keyspace::View& view, ByteView pool,
                                          const std::map<std::string, std::string, std::less<>>& errors_by_item,
                                          CommandBuilder& command);
// Returns whether it has added the last ones.
[[nodiscard]] bool add_erasures_of_pool(const keyspace::View& view, ByteView pool, CommandBuilder& command);

}  // namespace conclave::coordination
