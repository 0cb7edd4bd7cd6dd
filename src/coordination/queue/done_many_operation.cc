#include "coordination/queue/done_many_operation.h"

#include <algorithm>
#include <utility>

#include "base/key_layout.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "coordination/queue/completions.h"
#include "coordination/work/part_results.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/task_attachments.h"

namespace conclave::coordination {
namespace {

// Each task has two events, which must fit into the watchers' queues.
constexpr size_t kTasksPerDoneMax = keyspace::kQueuedRevisionEventsMax / 2;

bool is_owned_by(const keyspace::View& view, ByteView owner_key, SessionId session, int64_t token) {
  const std::optional<keyspace::KeyValue> owner = view.get(owner_key);
  return owner && owner->create == Revision(token) && owner->lease == lease_of(session);
}

v1::SessionResponse tasks_ended(const keyspace::View& view, const std::vector<uint8_t>& results) {
  v1::SessionResponse out;
  v1::TaskEnded& ended = *out.mutable_task_ended();
  ended.set_revision(view.revision().value());
  for (const uint8_t result : results) ended.add_results(static_cast<v1::DoneResult>(result));
  return out;
}

}  // namespace

std::string_view DoneManyOperation::validate(const v1::SessionRequest& request) const {
  const v1::DoneMany& done = request.done_many();
  if (done.tasks().empty() || std::cmp_greater(done.tasks_size(), kTasksPerDoneMax))
    return "a call completes 1 to 64 tasks";
  std::vector<std::pair<int64_t, ByteView>> attempts;
  attempts.reserve(static_cast<size_t>(done.tasks_size()));
  size_t result_bytes = 0;
  for (const v1::DoneTask& task : done.tasks()) {
    if (const std::string_view fault = validate_task_name(done.queue(), task.task()); !fault.empty()) return fault;
    if (task.token() <= 0) return "a token must be positive";
    attempts.emplace_back(task.token(), task.task());
    result_bytes += task.result().size();
  }
  if (result_bytes > kResultBytesMax) return "the results of one call have at most 16 KiB";
  std::ranges::sort(attempts);
  return std::ranges::adjacent_find(attempts) == attempts.end() ? "" : "a task is given twice with one token";
}

std::vector<std::string> DoneManyOperation::names_of(const v1::SessionRequest& request) const {
  return {request.done_many().queue()};
}

Plan DoneManyOperation::plan(const OperationContext& context) {
  const v1::DoneMany& done = context.request.done_many();
  const keyspace::View& view = backend_.view();
  if (const auto refusal = refusal_of_report(view, done.queue())) return refuse_if_current(context, *refusal);
  // This server has not seen the assignment yet, and would take the task for one that the session has lost.
  const auto is_ahead = [&view](const v1::DoneTask& task) { return Revision(task.token()) > view.revision(); };
  if (!context.is_state_current && std::ranges::any_of(done.tasks(), is_ahead)) return NeedsReadRound{};

  CommandBuilder command;
  Completions completions(view, queues_, done.queue(), command);
  PartResults parts{.sequence = context.sequence};
  for (const v1::DoneTask& part : done.tasks()) {
    const std::string owner = ownership_key(done.queue(), part.task());
    if (!is_owned_by(view, owner, context.session, part.token())) {
      REACHED(queue_merged_task_not_owned);
      parts.results.push_back(v1::TASK_NOT_OWNED);
      continue;
    }
    command.if_create_revision(owner, Revision(part.token()));
    const std::optional<keyspace::KeyValue> task = view.get(ByteView(owner).substr(kOwnershipKeyPrefix.size()));
    if (task && is_as_assigned(task, part.token())) {
      command.if_mod_revision(task->key, task->mod);
      erase_as(completions.add(*task, part.result(), part.result_too_large()), owner, command);
      parts.results.push_back(v1::TASK_DONE);
    } else {
      // No later write undoes this, and with a guard, a task that is put again and again would hold up the others.
      queues_.add_end_of_deleted_child(view, {.queue = done.queue(), .task = part.task()}, command);
      erase_as(Ending::kReplaced, owner, command);
      const bool runs_again = task && is_task(task) && !is_cancelled(view, done.queue(), *task);
      parts.results.push_back(runs_again ? v1::TASK_RUNS_AGAIN : v1::TASK_DONE);
    }
  }
  if (std::ranges::all_of(parts.results, [](uint8_t result) { return result == v1::TASK_NOT_OWNED; })) {
    // An earlier attempt may have completed them. A command that only fails tells, and no full quota refuses it.
    return std::move(command.if_create_revision(done.queue(), kRevisionOfEmptyKeyspace));
  }
  completions.finish();
  add_part_results(context.session, parts, command);
  return command;
}

Outcome DoneManyOperation::on_applied(const OperationContext& context, bool /*repeated*/) {
  const v1::DoneMany& done = context.request.done_many();
  const std::vector<uint8_t> results = find_part_results(backend_.view(), context.session, context.sequence);
  for (size_t at = 0; const v1::DoneTask& part : done.tasks()) {
    if (at >= results.size() || results[at] != v1::TASK_NOT_OWNED)
      items_.forget(context.session, ownership_key(done.queue(), part.task()));
    ++at;
  }
  return tasks_ended(backend_.view(), results);
}

Outcome DoneManyOperation::on_guard_failed(const OperationContext& context, uint64_t /*guard*/) {
  const v1::DoneMany& done = context.request.done_many();
  const auto is_owned = [&](const v1::DoneTask& part) {
    return is_owned_by(backend_.view(), ownership_key(done.queue(), part.task()), context.session, part.token());
  };
  if (std::ranges::any_of(done.tasks(), is_owned)) return Replan{};
  return tasks_ended(backend_.view(), std::vector<uint8_t>(static_cast<size_t>(done.tasks_size()), v1::TASK_NOT_OWNED));
}

}  // namespace conclave::coordination
