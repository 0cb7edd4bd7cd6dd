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
    std::optional<v1::TaskDescription> task = describe_in_full(host(), name());
    if (task && task->stopping() && task->state() != v1::DEAD) task.reset();
    const bool has_result = task && task->result_state() != v1::NO_RESULT;
    const bool is_gone = !task || task->state() == v1::DONE;
    if (!keeps_results && !has_result && (is_gone || !request().workers_keep_results())) {
      fail(native_error(keyspace::GrpcCode::kFailedPrecondition, reason::kResultsNotKept,
                        fmt::format("the queue {0} keeps no results, because it lacks the setting keep_result: declare "
                                    "it in the worker, or run `conclave queue set {0} --keep-result 1h`",
                                    queue())));
    } else if (is_gone && !has_result) {
      fail_without_task();
    } else if (is_gone || task->state() == v1::DEAD || !wait()) {
      task->set_workers(static_cast<uint32_t>(queues().summary(queue()).value_or(Queues::Summary()).workers));
      answer(task->SerializeAsString());
    }
  }

 private:
  // Returns false if the call must answer now.
  [[nodiscard]] bool wait() {
    const Instant now = host().now();
    if (!deadline_) deadline_ = now + std::chrono::milliseconds(std::min(request().wait_ms(), kOutcomeWaitMsMax));
    if (now >= *deadline_ || host().backend().is_stopping()) return false;
    host().wait_for_deletion(item_key(queue(), request().task()), std::min(*deadline_, now + kOutcomeCheckInterval));
    return true;
  }

  std::optional<Instant> deadline_;
};

}  // namespace

constinit const InspectionFactory kAwaitOutcome = make_inspection<OutcomeCall>;

}  // namespace conclave::coordination
