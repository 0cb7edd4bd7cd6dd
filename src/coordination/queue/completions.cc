#include "coordination/queue/completions.h"

#include "base/mark.h"
#include "coordination/names/name_owners.h"
#include "coordination/queue/queue_commands.h"

namespace conclave::coordination {

std::optional<DetailedRefusal> refusal_of_report(const keyspace::View& view, ByteView queue) {
  return owner_of_plain_keys(view, queue) == PlainKeysOwner::kPool ? refusal_of_tasks(view, queue) : std::nullopt;
}

// The leader has set room aside for the result, when it let the task start (result_room.h).
Ending Completions::add(const keyspace::KeyValue& task, ByteView result, bool is_result_too_large) {
  TaskEnd end{.record = {.value = result}, .unique_for_ms = settings_.unique_for_ms()};
  if (is_result_too_large || result.size() > kResultBytesMax) end.record = {.state = v1::RESULT_TOO_LARGE};
  end.keep_ms = queues_.keep_ms_of_end(view_, queue_, settings_, task, end.record.value.size());
  if (end.keep_ms < settings_.keep_result_ms()) {
    REACHED(queue_result_dropped);
    end.ending = Ending::kDoneWithoutResult;
  }
  add_task_end(view_, {.queue = queue_, .task = task_name_of(queue_, task)}, task.key, end, runs_, command_);
  return end.ending;
}

}  // namespace conclave::coordination
