#include "coordination/queue/child_errors.h"

#include <optional>
#include <string_view>

#include <fmt/format.h>

#include "base/to_text.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/task_attachments.h"

namespace conclave::coordination {
namespace {

constexpr std::string_view kBeforeChild = "the awaited task ";
constexpr std::string_view kBeforeItsQueue = " of ";
constexpr std::string_view kAfterDeadChild = " has died";
// Workers can report any text, so two errors may name each other's tasks.
constexpr size_t kGenerationsQuotedMax = 4;

// The dead letter usually outlasts the end record, unless a worker on the dead letters has taken it.
std::string error_of_dead_task(const keyspace::View& view, const TaskName& name) {
  if (const std::optional<EndRecord> end = find_end_record(view, name))
    return end->ending == Ending::kDead ? std::string(end->value) : "";
  if (!view.namespaces().owns_dead_letters(name.queue)) return {};
  const std::string dead_queue = dead_letter_queue_name(name.queue);
  const std::optional<keyspace::KeyValue> letter = find_item(view, dead_queue, name.task);
  return letter ? task_record(view, dead_queue, *letter).error : "";
}

// The text only says where to look. A forged one shows nothing that the caller could not ask for directly.
std::string error_of_named_child(const keyspace::View& view, const access::Check& caller, ByteView error) {
  if (!error.starts_with(kBeforeChild)) return {};
  error.remove_prefix(kBeforeChild.size());
  if (!error.ends_with(kAfterDeadChild)) return {};
  error.remove_suffix(kAfterDeadChild.size());
  // Either name may contain the separator.
  for (size_t at = error.find(kBeforeItsQueue); at != ByteView::npos; at = error.find(kBeforeItsQueue, at + 1)) {
    const TaskName child{.queue = error.substr(at + kBeforeItsQueue.size()), .task = error.substr(0, at)};
    if (!validate_task_name(child.queue, child.task).empty() || !caller.may_read_below(child.queue)) continue;
    if (std::string found = error_of_dead_task(view, child); !found.empty()) return found;
  }
  return {};
}

}  // namespace

std::string describe_awaited_failure(const TaskName& name, Ending ending) {
  return fmt::format("{}{}{}{}{}", kBeforeChild, to_short_text(name.task), kBeforeItsQueue, to_short_text(name.queue),
                     ending == Ending::kDead ? kAfterDeadChild : std::string_view(" was cancelled"));
}

void quote_error(ByteView child_error, std::string& error) {
  if (!child_error.empty()) error.append(": ").append(child_error);
}

std::string with_errors_of_children(const keyspace::View& view, const access::Check& caller, std::string error) {
  std::string last = error;
  for (size_t generation = 0; generation < kGenerationsQuotedMax && !last.empty(); ++generation) {
    last = error_of_named_child(view, caller, last);
    quote_error(last, error);
  }
  return error;
}

}  // namespace conclave::coordination
