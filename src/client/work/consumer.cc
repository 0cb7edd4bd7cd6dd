// Implements Consumer, which receives tasks through a session and hands them to the callers of take().
#include <algorithm>
#include <atomic>
#include <deque>
#include <map>
#include <mutex>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/bytes.h"
#include "client/core/limits.h"
#include "client/core/owned_items.h"
#include "client/core/refusals.h"
#include "client/names.h"
#include "client/work/sendable_text.h"
#include "client/work/working_session.h"
#include "conclave/client.h"

namespace conclave::client {

TaskFailure failure_of(const Error& error) {
  return {.error = error.message, .was_refused = reason::is_cluster_fault(error.reason)};
}

class Consumer::State final : public WorkingSession {
 public:
  State(std::shared_ptr<Io> io, std::vector<std::string> queues, ConsumerOptions options)
      : WorkingSession(std::move(io),
                       {.ttl = options.ttl,
                        .description = fmt::format("worker {} of {}", options.name, fmt::join(queues, ", ")),
                        .on_status = options.told,
                        .on_error = options.on_error}),
        queues_(std::move(queues)),
        options_(std::move(options)) {}

  // ---- Safe to call from any thread ----
  [[nodiscard]] const std::string& name() const { return options_.name; }
  [[nodiscard]] std::optional<Task> next(std::chrono::milliseconds timeout) {
    std::unique_lock lock(mutex_);
    (void)changed_.wait_for(lock, clamp_timeout(timeout),
                            [this] { return !ready_tasks_.empty() || is_stopped_ || has_ended(); });
    if (ready_tasks_.empty()) return std::nullopt;
    Task task = std::move(ready_tasks_.front());
    ready_tasks_.pop_front();
    return task;
  }
  [[nodiscard]] bool owns(const Task& task) const {
    const std::lock_guard lock(mutex_);
    const auto book = items_by_queue_.find(task.queue);
    return book != items_by_queue_.end() && book->second.token_of(task.name) == task.token &&
           !book->second.is_recalled(task.name) && is_safe();
  }
  [[nodiscard]] size_t tasks() const {
    const std::lock_guard lock(mutex_);
    return task_count_locked();
  }
  void post_end(const Task& task, v1::SessionRequest request, EndCallback ended) {
    post_to_worker([this, task, request = std::move(request), ended = OnceCallback<void>(std::move(ended))]() mutable {
      end_task(task, std::move(request), std::move(ended));
    });
  }
  [[nodiscard]] std::expected<void, Error> end_and_wait(const Task& task, v1::SessionRequest request) {
    Promise<void> promise;
    auto answer = promise.get_future();
    post_end(task, std::move(request), [promise = std::move(promise)](std::expected<void, Error> end) mutable {
      promise.set_value(std::move(end));
    });
    return answer.wait();
  }
  void end_and_call_back(const Task& task, v1::SessionRequest request, EndCallback ended) {
    // The client's thread may drop the operation after this object is gone. `once` then reports that.
    post_end(task, std::move(request),
             [weak = weak_from_this(), this,
              once = OnceCallback<void>(std::move(ended))](std::expected<void, Error> end) mutable {
               if (const auto self = weak.lock())
                 call_back([once = std::move(once), end = std::move(end)]() mutable { once(std::move(end)); });
             });
  }
  [[nodiscard]] bool stop(std::chrono::milliseconds timeout) {
    post_to_worker([this] {
      std::deque<Task> untaken;
      {
        const std::lock_guard lock(mutex_);
        untaken.swap(ready_tasks_);
        is_stopped_ = true;
        changed_.notify_all();
      }
      options_.capacity = 0;
      register_worker();
      for (const Task& task : untaken) end_task(task, make_give_back_request(task), {});
    });
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, clamp_timeout(timeout), [this] { return is_stopped_ && task_count_locked() == 0; });
  }
  [[nodiscard]] static v1::SessionRequest make_done_request(const Task& task, std::string result = {}) {
    v1::SessionRequest request;
    request.mutable_done()->set_queue(task.queue);
    request.mutable_done()->set_task(task.name);
    request.mutable_done()->set_token(task.token);
    if (result.size() > limits::kTaskResultBytesMax) {
      request.mutable_done()->set_result_too_large(true);
    } else if (!result.empty()) {
      request.mutable_done()->set_result(std::move(result));
    }
    return request;
  }
  [[nodiscard]] static v1::SessionRequest make_give_back_request(const Task& task) {
    v1::SessionRequest request;
    request.mutable_give_back()->set_pool(task.queue);
    request.mutable_give_back()->set_item(task.name);
    request.mutable_give_back()->set_token(task.token);
    return request;
  }
  [[nodiscard]] static v1::SessionRequest make_postpone_request(const Task& task, std::chrono::milliseconds delay) {
    v1::SessionRequest request;
    request.mutable_postpone()->set_queue(task.queue);
    request.mutable_postpone()->set_task(task.name);
    request.mutable_postpone()->set_token(task.token);
    request.mutable_postpone()->set_delay_ms(
        static_cast<uint64_t>(std::min(clamp_timeout(delay), limits::kTaskDelayMax).count()));
    return request;
  }
  [[nodiscard]] static v1::SessionRequest make_failure_request(const Task& task, const TaskFailure& failure) {
    v1::SessionRequest request;
    request.mutable_failed()->set_queue(task.queue);
    request.mutable_failed()->set_task(task.name);
    request.mutable_failed()->set_token(task.token);
    request.mutable_failed()->set_error(sendable_text_of(failure.error, limits::kTaskErrorBytesMax));
    request.mutable_failed()->set_stack_trace(sendable_text_of(failure.stack_trace, limits::kStackTraceBytesMax));
    if (failure.retry_after) {
      request.mutable_failed()->set_retry_after_ms(
          static_cast<uint64_t>(std::min(clamp_timeout(*failure.retry_after), limits::kQueueTimeMax).count()));
    }
    request.mutable_failed()->set_do_not_retry(failure.do_not_retry);
    request.mutable_failed()->set_was_refused(failure.was_refused);
    return request;
  }

 private:
  struct TimeLimit {
    Task task;  // a copy with Task::value left empty
    BootClock::time_point at;
  };

  // ---- WorkingSession, on its thread ----
  void register_worker() override {
    cancel_registration_retry();
    v1::SessionRequest request;
    v1::Consume& consume = *request.mutable_consume();
    consume.mutable_queues()->Assign(queues_.begin(), queues_.end());
    consume.set_capacity(options_.capacity);
    consume.set_worker(options_.name);
    submit([request = std::move(request)](
               SessionCore& core, Instant now) mutable { return core.submit_queue_request(now, std::move(request)); },
           [this](const OperationEnded& ended) { on_consume_result(ended); });
  }

  void on_consume_result(const OperationEnded& ended) {
    if (ended.outcome == Outcome::kDone) {
      if (options_.capacity > 0)
        report_status(fmt::format("taking tasks from '{}' as {}", fmt::join(queues_, "', '"), options_.name));
      return start();
    }
    if (ended.outcome != Outcome::kRejected) return;  // The end of the session arrives as a separate event.
    if (is_starting() || (is_access_refusal(ended.reason) && options_.capacity > 0))
      return stop_with_error(error_of(ended));
    report_status(fmt::format("taking nothing: {}", ended.message));
    retry_registration_later();
  }

  void handle_event(const SessionEvent& event) override {
    std::vector<Task> put_again;
    {
      const std::lock_guard lock(mutex_);
      if (const auto* const update = std::get_if<ItemsUpdated>(&event)) {
        const std::string& queue = update->items.pool();
        OwnedItems& book = items_by_queue_[queue];
        apply_changes(queue, book.apply_update(update->items));
        for (const PoolItem& item : book.apply_new_values(update->items)) {
          put_again.push_back({.queue = queue, .name = item.name, .token = item.token, .attempts = item.attempts});
        }
      } else if (const auto* const state = std::get_if<StateChanged>(&event)) {
        if (state->state != SessionState::kExpired && state->state != SessionState::kClosed) return;
        for (auto& [queue, book] : items_by_queue_) apply_changes(queue, book.lose_all());
      } else {
        return;
      }
      changed_.notify_all();
    }
    // A cancelled task keeps its place until it is returned, and nobody else would return these.
    for (const Task& task : std::exchange(cancelled_untaken_tasks_, {}))
      end_task(task, make_give_back_request(task), {});
    for (const Task& task : put_again) {
      if (options_.on_put_again) call_back_if_room([this, task] { options_.on_put_again(task); });
    }
    if (options_.on_session_lost && std::holds_alternative<StateChanged>(event))
      call_back([this] { options_.on_session_lost(); });
    report_change();
  }

  // The call must follow the other callbacks of the same change. Only when many are waiting does one stand for several.
  void report_change() {
    if (!options_.changed || waiting_changes_ >= kWaitingCallbacksMax) return;
    ++waiting_changes_;
    call_back([this] {
      --waiting_changes_;
      options_.changed();
    });
  }

  void apply_changes(const std::string& queue, const std::vector<OwnedItems::Change>& changes) {
    for (const auto& [kind, item] : changes) {
      const Task task{.queue = queue, .name = item.name, .token = item.token};
      if (kind == OwnedItems::Change::Kind::kAssigned) {
        ready_tasks_.push_back({.queue = queue,
                                .name = item.name,
                                .token = item.token,
                                .value = item.value,
                                .is_large = item.is_large,
                                .attempts = item.attempts,
                                .headers = item.headers});
        if (options_.run_max.count() > 0)
          run_deadlines_.push_back({task, BootClock::now() + clamp_timeout(options_.run_max)});
      } else if (kind == OwnedItems::Change::Kind::kRecalled) {
        if (remove_ready_task(task)) cancelled_untaken_tasks_.push_back(task);
      } else {
        remove_ready_task(task);
        remove_run_deadline(task);
      }
    }
  }

  // Tasks that were handed out together have the same token, so the token alone does not identify one.
  [[nodiscard]] static bool is_same_task(const Task& a, const Task& b) {
    return a.token == b.token && a.name == b.name && a.queue == b.queue;
  }
  // Needs the mutex. Returns whether the task was still waiting to be taken.
  bool remove_ready_task(const Task& task) {
    return std::erase_if(ready_tasks_, [&](const Task& each) { return is_same_task(each, task); }) > 0;
  }
  void remove_run_deadline(const Task& task) {
    const auto found =
        std::ranges::find_if(run_deadlines_, [&](const TimeLimit& each) { return is_same_task(each.task, task); });
    if (found != run_deadlines_.end()) run_deadlines_.erase(found);
  }

  BootClock::time_point run_timers() override {
    while (!run_deadlines_.empty() && run_deadlines_.front().at <= BootClock::now()) {
      const Task task = run_deadlines_.front().task;
      std::unique_lock lock(mutex_);
      const bool was_taken = !remove_ready_task(task);
      lock.unlock();
      end_task(task,
               was_taken ? make_failure_request(task, {.error = "it ran longer than run_max"})
                         : make_give_back_request(task),
               {});
      report_change();
    }
    return run_deadlines_.empty() ? BootClock::time_point::max() : run_deadlines_.front().at;
  }

  void end_task(const Task& task, v1::SessionRequest request, std::optional<OnceCallback<void>> on_end) {
    remove_run_deadline(task);
    bool is_owned = false;
    {
      const std::lock_guard lock(mutex_);
      OwnedItems& book = items_by_queue_[task.queue];
      is_owned = book.token_of(task.name) == task.token;
      book.begin_return(task.name, task.token);
      changed_.notify_all();
    }
    if (!is_owned) {
      if (on_end) {
        (*on_end)(std::unexpected(
            Error{ErrorKind::kRejected, reason::kNotOwner, fmt::format("this worker no longer owns '{}'", task.name)}));
      }
      return;
    }
    report_end(task, std::move(request), std::move(on_end));
  }

  void report_end(const Task& task, v1::SessionRequest request, std::optional<OnceCallback<void>> on_end) {
    submit([request = std::move(request)](
               SessionCore& core, Instant now) mutable { return core.submit_queue_request(now, std::move(request)); },
           [this, task, on_end = std::move(on_end)](const OperationEnded& ended) mutable {
             {
               const std::lock_guard lock(mutex_);
               items_by_queue_[task.queue].end_return(task.name, task.token);
               changed_.notify_all();
             }
             if (!on_end) return;
             if (ended.outcome == Outcome::kDone) {
               (*on_end)({});
             } else {
               (*on_end)(std::unexpected(error_of(ended)));
             }
           });
  }

  [[nodiscard]] size_t task_count_locked() const {
    size_t count = 0;
    for (const auto& [queue, book] : items_by_queue_)
      count += book.owned().size() + (book.has_pending_returns() ? 1 : 0);
    return count;
  }

  const std::vector<std::string> queues_;
  ConsumerOptions options_;
  std::atomic<size_t> waiting_changes_ = 0;
  std::deque<TimeLimit> run_deadlines_;               // the earliest first
  std::map<std::string, OwnedItems> items_by_queue_;  // guarded by mutex_; written only by the worker's thread
  std::deque<Task> ready_tasks_;                      // guarded by the mutex
  std::vector<Task> cancelled_untaken_tasks_;         // of the event that is being handled
  bool is_stopped_ = false;                           // guarded by the mutex
};

Consumer::Consumer(std::shared_ptr<State> state) : state_(std::move(state)) {}
Consumer::Consumer(Consumer&& other) noexcept = default;
Consumer::~Consumer() {
  if (!state_) return;
  (void)state_->stop(std::chrono::milliseconds(0));
  state_->end();
}
const std::string& Consumer::name() const {
  return state_->name();
}
std::optional<Task> Consumer::take(std::chrono::milliseconds timeout) {
  return state_->next(timeout);
}
bool Consumer::owns(const Task& task) const {
  return state_->owns(task);
}
BootClock::time_point Consumer::deadline() const {
  return state_->deadline();
}
size_t Consumer::tasks() const {
  return state_->tasks();
}
std::expected<void, Error> Consumer::done(const Task& task) {
  return state_->end_and_wait(task, State::make_done_request(task));
}
std::expected<void, Error> Consumer::done_with_result(const Task& task, std::string result) {
  return state_->end_and_wait(task, State::make_done_request(task, std::move(result)));
}
void Consumer::done_with_result(const Task& task, std::string result, EndCallback ended) {
  state_->end_and_call_back(task, State::make_done_request(task, std::move(result)), std::move(ended));
}
std::expected<void, Error> Consumer::postpone(const Task& task, std::chrono::milliseconds delay) {
  return state_->end_and_wait(task, State::make_postpone_request(task, delay));
}
void Consumer::postpone(const Task& task, std::chrono::milliseconds delay, EndCallback ended) {
  state_->end_and_call_back(task, State::make_postpone_request(task, delay), std::move(ended));
}
std::expected<void, Error> Consumer::failed(const Task& task, const std::string& error,
                                            std::optional<std::chrono::milliseconds> retry_after) {
  return fail(task, {.error = error, .retry_after = retry_after});
}
std::expected<void, Error> Consumer::fail(const Task& task, const TaskFailure& failure) {
  return state_->end_and_wait(task, State::make_failure_request(task, failure));
}
std::expected<void, Error> Consumer::give_back(const Task& task) {
  return state_->end_and_wait(task, State::make_give_back_request(task));
}
void Consumer::done(const Task& task, EndCallback ended) {
  state_->end_and_call_back(task, State::make_done_request(task), std::move(ended));
}
void Consumer::failed(const Task& task, const std::string& error, std::optional<std::chrono::milliseconds> retry_after,
                      EndCallback ended) {
  fail(task, {.error = error, .retry_after = retry_after}, std::move(ended));
}
void Consumer::fail(const Task& task, const TaskFailure& failure, EndCallback ended) {
  state_->end_and_call_back(task, State::make_failure_request(task, failure), std::move(ended));
}
void Consumer::give_back(const Task& task, EndCallback ended) {
  state_->end_and_call_back(task, State::make_give_back_request(task), std::move(ended));
}
bool Consumer::stop(std::chrono::milliseconds timeout) {
  return state_->stop(timeout);
}

std::expected<Consumer, Error> Client::consume(std::vector<std::string> queues, ConsumerOptions options) {
  if (queues.empty() || options.capacity == 0) {
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidRequest,
                                 "a consumer needs at least one queue and a capacity of at least 1"});
  }
  if (options.name.empty()) options.name = name_of_this_process();
  auto state = std::make_shared<Consumer::State>(io_, std::move(queues), std::move(options));
  Consumer consumer(state);
  if (auto begun = state->begin(); !begun) return std::unexpected(std::move(begun).error());
  return consumer;
}

}  // namespace conclave::client
