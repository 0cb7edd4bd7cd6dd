// Says how a task or one of its attempts has ended. The history, the metrics, a queue's chart, its finding and the rule
// for failing workers all ask here, so that they cannot disagree.
//
// A command that deletes a task or its ownership key *states* the ending, in the value of that operation. Release 0.7
// ignores that byte, and states nothing, so the endings of its commands are worked out from what else they change.
#pragma once

#include <cstdint>
#include <optional>

#include "coordination/common/command_builder.h"
#include "coordination/work/queue_records.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// The numbers are in the log, and in the records of tasks that have ended.
enum class Ending : uint8_t {
  kDone = 1,
  kDoneWithoutResult = 2,  // the cluster had no room for the result that the queue was to keep
  kFailed = 3,
  kRefused = 4,  // it failed because the cluster refused its calls, which is nobody's fault
  kPostponed = 5,
  kGivenBack = 6,
  kReplaced = 7,  // the task was put again while it ran
  kLost = 8,      // its worker's session expired or was killed
  kDead = 9,
  kCancelled = 10,
  kDropped = 11,  // a schedule's run did not start in time
  kRetried = 12,  // a dead letter went back to its queue
};

[[nodiscard]] inline bool is_done(Ending ending) {
  return ending == Ending::kDone || ending == Ending::kDoneWithoutResult;
}

inline CommandBuilder& erase_as(Ending ending, ByteView key, CommandBuilder& command) {
  return command.erase_with_note(key, static_cast<uint8_t>(ending));
}
// Returns what the last deletion of the key has stated. A server that has loaded it from a snapshot knows nothing.
[[nodiscard]] std::optional<Ending> stated_ending_of(const keyspace::Key& key);

// These two are for an event of the entry that has just been applied, which has this header.
// `deletion` is that of the task's key.
[[nodiscard]] Ending ending_of_task(const keyspace::View& view, const keyspace::CommandHeader& header,
                                    const keyspace::Version& deletion, const TaskName& name);
// `deletion` is that of the ownership key. Returns nullopt if the attempt had already ended with its task, because
// that key outlasts a task that a client deletes.
[[nodiscard]] std::optional<Ending> ending_of_attempt(const keyspace::View& view, const keyspace::CommandHeader& header,
                                                      const keyspace::Version& deletion, const TaskName& name);

// Returns whether the task was cancelled while it ran, and has only been waiting for its worker to stop.
[[nodiscard]] bool is_cancelled(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task);
// Returns whether the name of this dead letter has been put again in its queue.
[[nodiscard]] bool is_superseded(const keyspace::View& view, ByteView dead_queue, const keyspace::KeyValue& dead);

}  // namespace conclave::coordination
