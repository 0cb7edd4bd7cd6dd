// Queues.Outcomes (conclave/v1/queue.proto), which lists how the tasks that a task has awaited have ended.
#include <optional>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "base/to_text.h"
#include "coordination/queue/child_errors.h"
#include "coordination/queue/queue_call.h"
#include "coordination/queue/queue_calls.h"
#include "coordination/work/after_record.h"

namespace conclave::coordination {
namespace {

constexpr size_t kOutcomeBytesPerPage = size_t{1} << 20;

struct OutcomesCursor {
  uint64_t position = 0;                 // in the task's list of awaited names
  EndCount listed;                       // of that name, which tells at its end how many are missing
  std::optional<uint64_t> missing_left;  // set once its records have been listed
  std::string next_task;
};

std::string encode_outcomes_cursor(const OutcomesCursor& cursor) {
  std::string out;
  ByteWriter writer(out);
  writer.varint(cursor.position);
  writer.varint(cursor.listed.all);
  writer.varint(cursor.listed.children);
  writer.varint(cursor.missing_left ? *cursor.missing_left + 1 : 0);
  writer.sized(cursor.next_task);
  return out;
}

std::optional<OutcomesCursor> decode_outcomes_cursor(ByteView bytes) {
  if (bytes.empty()) return OutcomesCursor();
  ByteReader reader(bytes);
  OutcomesCursor cursor;
  cursor.position = reader.varint();
  cursor.listed.all = reader.varint();
  cursor.listed.children = reader.varint();
  if (const uint64_t missing = reader.varint(); missing > 0) cursor.missing_left = missing - 1;
  cursor.next_task = reader.sized();
  return reader.finished() ? std::optional(cursor) : std::nullopt;
}

class ListOutcomesCall final : public TaskCall<v1::ListOutcomes> {
 public:
  using TaskCall::TaskCall;

 protected:
  void run() override {
    std::optional<OutcomesCursor> cursor = decode_outcomes_cursor(request().cursor());
    if (!cursor) return (void)check(false, "the cursor is not from this call");
    const std::optional<FoundTask> found = find_task(view(), name());
    if (!found) return fail_without_task();
    const v1::After after = find_after(view(), found->queue, found->key).value_or(v1::After());
    for (; std::cmp_less(cursor->position, after.awaited_size()); *cursor = {.position = cursor->position + 1}) {
      const v1::Awaited& awaited = after.awaited(static_cast<int>(cursor->position));
      const AwaitedName each(awaited.name());
      if (!request().awaited_queue().empty() && each.queue() != request().awaited_queue()) continue;
      if (!check_readable(each)) return;
      if (!add_outcomes(awaited, *cursor)) {
        page_.set_cursor(encode_outcomes_cursor(*cursor));
        break;
      }
    }
    answer(page_.SerializeAsString());
  }

 private:
  // Ends the call and returns false if it is not.
  [[nodiscard]] bool check_readable(const AwaitedName& awaited) {
    if (!host().check_caller().may_read_below(awaited.queue())) {
      fail(native_error(
          keyspace::GrpcCode::kPermissionDenied, reason::kPermissionDenied,
          fmt::format("the results of the awaited tasks need the permission to read {}", awaited.queue())));
      return false;
    }
    if (awaited.is_finished(view())) return true;
    fail(native_error(
        keyspace::GrpcCode::kFailedPrecondition, reason::kTaskNotFinished,
        fmt::format("the task {} still awaits {} of {}", name().task, to_short_text(awaited.task()), awaited.queue())));
    return false;
  }
  [[nodiscard]] bool has_room() const {
    return std::cmp_less(page_.outcomes_size(), kQueuePageEntriesMax) && bytes_ < kOutcomeBytesPerPage;
  }
  v1::AwaitedOutcome& add(ByteView queue, ByteView task) {
    bytes_ += queue.size() + task.size();
    v1::AwaitedOutcome& outcome = *page_.add_outcomes();
    outcome.set_queue(std::string(queue));
    outcome.set_task(std::string(task));
    return outcome;
  }
  // Returns false if the page is full before the last of them.
  [[nodiscard]] bool add_outcomes(const v1::Awaited& awaited, OutcomesCursor& cursor) {
    const AwaitedName each(awaited.name());
    const auto add_ended = [&](ByteView task, const EndRecord& record) {
      if (!has_room()) return false;
      cursor.listed.add(each, task);
      v1::AwaitedOutcome& outcome = add(each.queue(), task);
      bytes_ += record.value.size();
      if (is_done(record.ending)) {
        outcome.set_result_state(record.state == v1::NO_RESULT ? v1::RESULT_KEPT : record.state);
        outcome.set_result(std::string(record.value));
      } else {
        outcome.set_ending(record.ending == Ending::kDead ? v1::AwaitedOutcome::DEAD : v1::AwaitedOutcome::CANCELLED);
        std::string error = describe_awaited_failure({.queue = each.queue(), .task = task}, record.ending);
        quote_error(with_errors_of_children(view(), host().check_caller(), std::string(record.value)), error);
        outcome.set_error(std::move(error));
      }
      return true;
    };
    if (!cursor.missing_left) {
      const std::optional<std::string> next = each.scan_ends(view(), cursor.next_task, kQueuePageEntriesMax, add_ended);
      cursor.next_task = next.value_or("");
      if (next) return false;
      cursor.missing_left = cursor.listed.missing_of(awaited);
    }
    for (; *cursor.missing_left > 0 && has_room(); --*cursor.missing_left) {
      v1::AwaitedOutcome& outcome = add(each.queue(), each.task());
      outcome.set_ending(v1::AwaitedOutcome::MISSING);
      outcome.set_error("an awaited task left no record: it was deleted, or its queue has not kept its result");
    }
    return cursor.missing_left == 0;
  }

  v1::OutcomeList page_;
  size_t bytes_ = 0;
};

}  // namespace

constinit const InspectionFactory kListOutcomes = make_inspection<ListOutcomesCall>;

}  // namespace conclave::coordination
