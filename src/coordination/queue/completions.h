// Builds what a worker's report that its tasks are done adds to a command. Done and DoneMany share it.
#pragma once

#include <cstdint>
#include <optional>

#include "coordination/queue/queues.h"
#include "coordination/schedule/runs.h"
#include "coordination/session/operation.h"

namespace conclave::coordination {

// Returns a refusal if the name is a pool's. The ownership key of its item looks the same, and a report would delete
// the item.
[[nodiscard]] std::optional<DetailedRefusal> refusal_of_report(const keyspace::View& view, ByteView queue);

// Returns false if the task was deleted or overwritten after it was assigned. A new value must then run again.
[[nodiscard]] inline bool is_as_assigned(const std::optional<keyspace::KeyValue>& task, int64_t token) {
  return task && is_task(task) && task->mod.value() < token;
}

class Completions {
 public:
  Completions(const keyspace::View& view, const Queues& queues, ByteView queue, CommandBuilder& command)
      : view_(view), queues_(queues), queue_(queue), settings_(queues.settings_of(view, queue)), command_(command) {}

  // The caller must guard the task, and erase its ownership key with the ending that this returns.
  [[nodiscard]] Ending add(const keyspace::KeyValue& task, ByteView result, bool is_result_too_large);
  // Writes the progress of each schedule once, however many of its runs are among the tasks.
  void finish() { runs_.add_to(command_); }

 private:
  const keyspace::View& view_;
  const Queues& queues_;
  ByteView queue_;
  v1::QueueSettings settings_;
  CommandBuilder& command_;
  RunChanges runs_{view_};
};

}  // namespace conclave::coordination
