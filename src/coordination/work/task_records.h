// The kinds of system record that a task can have, each with the key PREFIX QUEUE \0 TASK. Whatever ends a task, cleans
// up after it, moves it or restores it goes through this table.
//
// An etcd client can put or delete a task without touching its records, which is why each can cease to apply.
#pragma once

#include <algorithm>
#include <array>
#include <optional>
#include <string_view>

#include "coordination/common/timer_record.h"
#include "coordination/work/after_record.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/task_attachments.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

struct TaskRecordKind {
  enum class Span : uint8_t {
    kUntilPutAgain,
    kWhileTaskExists,
    kWhileFailureLasts,
    kUntilNameIsUsedAgain,  // from the task's end on
    kUntilTimerEnds,        // likewise
  };
  std::string_view prefix;
  Span span = Span::kUntilPutAgain;

  [[nodiscard]] constexpr bool ends_with_task() const {
    return span != Span::kUntilNameIsUsedAgain && span != Span::kUntilTimerEnds;
  }
};

inline constexpr auto kTaskRecordKinds = std::to_array<TaskRecordKind>({
    {.prefix = kTaskRecordPrefix, .span = TaskRecordKind::Span::kUntilPutAgain},
    {.prefix = kTaskTimerPrefix, .span = TaskRecordKind::Span::kUntilPutAgain},
    {.prefix = kDelayRecordPrefix, .span = TaskRecordKind::Span::kUntilPutAgain},
    {.prefix = kUniqueMarkPrefix, .span = TaskRecordKind::Span::kWhileTaskExists},
    {.prefix = kHeadersRecordPrefix, .span = TaskRecordKind::Span::kUntilPutAgain},
    {.prefix = kAfterRecordPrefix, .span = TaskRecordKind::Span::kUntilPutAgain},
    {.prefix = kStackTraceRecordPrefix, .span = TaskRecordKind::Span::kWhileFailureLasts},
    {.prefix = kResultTimerPrefix, .span = TaskRecordKind::Span::kUntilNameIsUsedAgain},
    {.prefix = kDoneTimerPrefix, .span = TaskRecordKind::Span::kUntilTimerEnds},
});

// Otherwise a namespace would be neither charged for the record nor deleted with it.
static_assert(std::ranges::all_of(kTaskRecordKinds, [](const TaskRecordKind& kind) {
  return std::ranges::count(keyspace::kOwnedRecordKinds, kind.prefix, &keyspace::OwnedKind::start) == 1;
}));

// `value` is the record's, and `task` is unset if it does not exist.
[[nodiscard]] inline bool record_applies(const keyspace::View& view, const TaskRecordKind& kind, const TaskName& name,
                                         ByteView value, const std::optional<keyspace::KeyValue>& task) {
  switch (kind.span) {
    case TaskRecordKind::Span::kUntilTimerEnds:
      return true;
    case TaskRecordKind::Span::kUntilNameIsUsedAgain:
      return find_end_record(view, name).has_value();
    case TaskRecordKind::Span::kWhileTaskExists:
      return task.has_value();
    case TaskRecordKind::Span::kWhileFailureLasts:
      return task && task_record(view, name.queue, *task).stack_trace == StackTrace::kKept;
    case TaskRecordKind::Span::kUntilPutAgain:
      break;
  }
  if (!task) return false;
  if (kind.prefix == kTaskRecordPrefix) return find_task_record(view, name.queue, *task).has_value();
  if (kind.prefix == kHeadersRecordPrefix) return !find_headers(view, name.queue, *task).empty();
  if (kind.prefix == kAfterRecordPrefix) return find_after(view, name.queue, *task).has_value();
  return delay_applies_to(kind.prefix, value, *task);
}

}  // namespace conclave::coordination
