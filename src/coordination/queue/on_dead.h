// The setting `on_dead` of a queue (conclave/v1/queue.proto). The command that makes a task dead also puts the copy, so
// that no crash can come between the two.
//
// The copy is made with the permissions of the setting's *setter*, whom the record on-dead/QUEUE names from feature
// level 14 on. Otherwise a user who has lost the permission to read the queue would go on receiving its tasks.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "access/check.h"
#include "base/bytes.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/refusal.h"
#include "coordination/work/queue_records.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class SessionsBackend;

struct OnDeadRecord {
  // A name and not an id, because it must mean the same user after a move to another cluster.
  std::string setter;
  friend bool operator==(const OnDeadRecord&, const OnDeadRecord&) = default;
};
[[nodiscard]] std::string encode(const OnDeadRecord& record);
[[nodiscard]] bool decode(ByteView bytes, OnDeadRecord& out);
// Returns an empty string if the setting has none.
[[nodiscard]] std::string setter_of_on_dead(const keyspace::View& view, ByteView queue);
// An empty name erases the record. Below feature level 14, nothing is written.
void add_setter_of_on_dead(const keyspace::View& view, ByteView queue, std::string_view setter,
                           CommandBuilder& command);

// Returns the permission that the user lacks to send the queue's dead tasks to `target`.
[[nodiscard]] std::optional<DetailedRefusal> denial_of_on_dead(const access::Check& user, ByteView queue,
                                                               ByteView target);
// Returns why the queue cannot send its dead tasks to `target`, which must be a valid name.
[[nodiscard]] std::optional<DetailedRefusal> refusal_of_on_dead(const keyspace::View& view, ByteView queue,
                                                                ByteView target);
// `target` is the queue's setting, which may be empty.
[[nodiscard]] v1::QueueDescription::Suspension suspension_of_on_dead(const SessionsBackend& backend, ByteView queue,
                                                                     ByteView target);
void add_copy_on_dead(const SessionsBackend& backend, ByteView queue, const keyspace::KeyValue& task,
                      const TaskRecord& last_failure, CommandBuilder& command);
// Returns a queue that sends its dead tasks to this one, or an empty string.
[[nodiscard]] std::string sender_of_dead_tasks(const keyspace::View& view, ByteView target);

}  // namespace conclave::coordination
