// The setting `on_dead` of a queue (conclave/v1/queue.proto). The command that makes a task dead also puts the copy, so
// that no crash can come between the two.
#pragma once

#include <optional>
#include <string>

#include "base/bytes.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/refusal.h"
#include "coordination/work/queue_records.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// Returns why the queue cannot send its dead tasks to `target`, which must be a valid name.
[[nodiscard]] std::optional<DetailedRefusal> refusal_of_on_dead(const keyspace::View& view, ByteView queue,
                                                                ByteView target);
void add_copy_on_dead(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task,
                      const TaskRecord& last_failure, CommandBuilder& command);
// Returns a queue that sends its dead tasks to this one, or an empty string.
[[nodiscard]] std::string sender_of_dead_tasks(const keyspace::View& view, ByteView target);

}  // namespace conclave::coordination
