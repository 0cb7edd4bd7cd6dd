// Queues.Outcome (conclave/v1/queue.proto), which waits until a task is done or dead.
#include <algorithm>
#include <chrono>
#include <optional>
#include <string>

#include <fmt/format.h>

#include "coordination/common/sessions_backend.h"
#include "coordination/queue/queue_call.h"
#include "coordination/queue/queue_calls.h"
#include "coordination/queue/task_description.h"

namespace conclave::coordination {
namespace {

constexpr uint64_t kOutcomeWaitMsMax = 60'000;
// A server that is cut off sees no task end. The read round tells, so that the caller moves to another server.
constexpr Duration kOutcomeCheckInterval = std::chrono::seconds(1);

class OutcomeCall final : public TaskCall<v1::AwaitTask> {
 public:
  using TaskCall::TaskCall;
  void on_timer(Instant /*now*/) override { read(); }

 protected:
  void run() override {
    const bool keeps_results = queues().settings_of(view(), queue()).keep_result_ms() > 0;
    const std::optional<v1::TaskDescription> task = latest_outcome();
    const bool has_result = task && task->result_state() != v1::NO_RESULT;
    const bool is_gone = !task || task->state() == v1::DONE;
    if (!keeps_results && !has_result && (is_gone || !request().workers_keep_results())) {
      fail(native_error(keyspace::GrpcCode::kFailedPrecondition, reason::kResultsNotKept,
                        fmt::format("the queue {0} keeps no results, because it lacks the setting keep_result: declare "
                                    "it in the worker, or run `conclave queue set {0} --keep-result 1h`",
                                    queue())));
    } else if (is_gone && !has_result) {
      answer_without_record(task);
    } else if (is_gone || task->state() == v1::DEAD || !wait()) {
      answer(task->SerializeAsString());
    }
  }

 private:
  [[nodiscard]] std::string task_key() const { return item_key(queue(), request().task()); }
  [[nodiscard]] Revision last_change_of_dead_letter() {
    return view().last_change(item_key(dead_letter_queue_name(queue()), request().task()));
  }
  // The dead letter of an earlier task of that name is not the outcome of one that has been cancelled since.
  [[nodiscard]] std::optional<v1::TaskDescription> latest_outcome() {
    const std::optional<v1::TaskDescription> task = describe_in_full(host(), name());
    const bool is_dead = task && task->state() == v1::DEAD;
    return is_dead && last_change_of_dead_letter() < view().last_change(task_key()) ? std::nullopt : task;
  }
  // Returns false if the call must answer now.
  [[nodiscard]] bool wait() {
    const Instant now = host().now();
    if (!deadline_) deadline_ = now + std::chrono::milliseconds(std::min(request().wait_ms(), kOutcomeWaitMsMax));
    if (now >= *deadline_ || host().backend().is_stopping()) return false;
    host().wait_for_deletion(task_key(), std::min(*deadline_, now + kOutcomeCheckInterval));
    return true;
  }
  // There may have been no room even for the note that the task is done. The history still tells, because only a
  // worker's report deletes a task and its ownership key at the same revision.
  void answer_without_record(std::optional<v1::TaskDescription> task) {
    const Revision deleted_at = view().last_change(task_key());
    const bool is_reported = deleted_at > last_change_of_dead_letter() &&
                             deleted_at == view().last_change(ownership_key(queue(), request().task()));
    if (!is_reported || (!deadline_ && host().backend().has_room_for_output(name(), 0))) {
      fail_without_task();
      return;
    }
    if (!task) task.emplace().set_task(request().task());
    task->set_state(v1::DONE);
    task->set_result_state(v1::RESULT_DROPPED);
    answer(task->SerializeAsString());
  }

  std::optional<Instant> deadline_;  // set once the call has seen the task unfinished
};

}  // namespace

constinit const InspectionFactory kAwaitOutcome = make_inspection<OutcomeCall>;

}  // namespace conclave::coordination
