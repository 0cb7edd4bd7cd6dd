// The operators' calls for the tasks of a queue (conclave/v1/queue.proto).
#include <algorithm>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <queue>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "coordination/queue/blame.h"
#include "coordination/queue/queue_call.h"
#include "coordination/queue/queue_calls.h"
#include "coordination/queue/queue_commands.h"
#include "coordination/schedule/runs.h"
#include "coordination/timer/timers.h"

namespace conclave::coordination {
namespace {

constexpr uint32_t kTasksPerStep = 128;
constexpr uint32_t kWorkUnitsPerTask = 4;
// Limits one Retry command, which copies the payloads of dead tasks.
constexpr size_t kRetryBatchBytes = size_t{1} << 20;

int64_t milliseconds_left(InspectionHost& host, const std::string& timer) {
  return to_milliseconds(host.timers().time_left(host.now(), timer).value_or(Duration()));
}

v1::TaskDescription describe_task(InspectionHost& host, ByteView queue, const keyspace::KeyValue& key) {
  const keyspace::KeyspaceView view(host.keyspace());
  const ByteView name = task_name_of(queue, key);
  const TaskRecord record = task_record(view, queue, key);
  v1::TaskDescription task;
  task.set_task(std::string(name));
  task.set_attempts(record.attempts);
  task.set_error(record.error);
  task.set_runs_among_max(enforced_runs_among_max(record));
  task.set_payload_bytes(static_cast<int64_t>(key.value.size()));
  if (const auto owner = view.get(ownership_key(queue, name))) {
    task.set_state(v1::RUNNING);
    task.set_worker(std::string(owner->value));
    task.set_token(owner->create.value());
    task.set_session(owner->lease.value());
    task.set_for_ms(to_milliseconds(host.queues().age_of(host.now(), owner->create)));
  } else if (is_delayed(view, queue, key)) {
    task.set_state(v1::LATER);
    const std::chrono::milliseconds left(milliseconds_left(host, task_timer_key({.queue = queue, .task = name})));
    task.set_due_in_ms(to_milliseconds(with_drift_margin(left)));
  }
  return task;
}

// Returns whether the caller is here only as a monitor. Dead letters go with the permission for their queue.
bool hides_tasks(InspectionHost& host, ByteView queue) {
  return !host.check_caller().require_read_tasks(queue).allows();
}

// An error often quotes the payload.
void hide_values(v1::TaskDescription& task) {
  task.clear_error();
  task.clear_payload();
  task.set_values_hidden(true);
}

// A task that an operator deletes is not done, so its name is free again. The leader erases its other records.
void add_task_deletion(const keyspace::View& view, uint64_t feature_level, ByteView queue,
                       const keyspace::KeyValue& task, CommandBuilder& command) {
  command.if_attached_to_lease(task.key, {}).erase(task.key);
  const TaskName name{.queue = queue, .task = task_name_of(queue, task)};
  add_unique_mark_erasure(view, name, command);
  // Only a schedule's last run changes its progress here, so a command that deletes many tasks writes that once.
  RunChanges runs(view, feature_level);
  if (!runs.on_end(name, v1::LastRun::CANCELLED)) return;
  // With this guard the command still counts as a release, which no quota or rate stops.
  runs.add_to(command.if_create_revision(task.key, task.create));
}

class ListTasksCall final : public QueueCall<v1::ListTasks> {
 public:
  using QueueCall::QueueCall;

 protected:
  bool run_step(uint32_t& units) override {
    const std::string prefix = item_key(queue(), {});
    if (scan_from_.empty())
      scan_from_ = prefix + request().after() + (request().after().empty() ? "" : std::string(1, '\0'));
    const keyspace::KeyspaceView state = view();
    while (units > 0) {
      spend_budget(units, kTasksPerStep * kWorkUnitsPerTask);
      const std::optional<std::string> next = scan_direct_children(
          state, prefix, scan_from_, kTasksPerStep, [&](ByteView name, const keyspace::KeyValue& key) {
            return key.lease.is_set() || !is_item_name(name) || add_to_page(key);
          });
      if (!next) {
        if (hides_tasks(host(), queue())) std::ranges::for_each(*list_.mutable_tasks(), hide_values);
        answer(list_.SerializeAsString());
        return true;
      }
      scan_from_ = *next;
    }
    return false;
  }

 private:
  // Adds a task to the page. Returns false if the page is already full.
  [[nodiscard]] bool add_to_page(const keyspace::KeyValue& key) {
    const int most = static_cast<int>(request().count() == 0 ? kQueuePageEntriesMax : request().count());
    if (list_.tasks_size() == most) {
      list_.set_more(true);
      return false;
    }
    *list_.add_tasks() = describe_task(host(), queue(), key);
    return true;
  }

  std::string scan_from_;
  v1::TaskList list_;
};

// The base of calls about one task, which may be dead.
template <class Request>
class TaskCall : public QueueCall<Request> {
 public:
  using QueueCall<Request>::QueueCall;

 protected:
  // `queue` is the request's queue or its dead-letter queue.
  virtual void on_found(const std::string& queue, const keyspace::KeyValue& task, v1::TaskDescription description) = 0;
  virtual void on_missing() {
    this->fail(native_error(keyspace::GrpcCode::kNotFound, reason::kNoTask,
                            fmt::format("the queue {} has no task {}", this->queue(), this->request().task())));
  }
  bool run_step(uint32_t& /*units*/) final {
    const std::string_view fault = validate_task_name(this->queue(), this->request().task());
    if (!this->check(fault.empty(), fault) || !this->check_no_pool()) return true;
    const keyspace::KeyspaceView state = this->view();
    for (const std::string& queue : {this->queue(), dead_letter_queue_name(this->queue())}) {
      if (queue != this->queue() && !state.namespaces().owns_dead_letters(this->queue())) break;
      const std::optional<keyspace::KeyValue> task = state.get(item_key(queue, this->request().task()));
      if (!task || !is_task(task) || state.get(pool_key(queue))) continue;
      v1::TaskDescription description = describe_task(this->host(), queue, *task);
      if (queue != this->queue()) description.set_state(v1::DEAD);
      on_found(queue, *task, std::move(description));
      return true;
    }
    on_missing();
    return true;
  }
};

class DescribeTaskCall final : public TaskCall<v1::DescribeTask> {
 public:
  using TaskCall::TaskCall;

 protected:
  void on_found(const std::string& /*queue*/, const keyspace::KeyValue& task,
                v1::TaskDescription description) override {
    if (task.value.size() <= kTaskBytesMax) description.set_payload(std::string(task.value));
    if (!host().check_caller().may_read_below(queue())) hide_values(description);
    answer(description.SerializeAsString());
  }
  void on_missing() override {
    const TaskName name{.queue = queue(), .task = request().task()};
    v1::TaskDescription done;
    done.set_task(request().task());
    done.set_state(v1::DONE);
    if (const keyspace::Record* const mark = view().system_record(unique_mark_key(name))) {
      done.set_due_in_ms(static_cast<int64_t>(decode_unique_mark(mark->value).value_or(0)));
    } else if (view().system_record(done_timer_key(name)) != nullptr) {
      done.set_due_in_ms(milliseconds_left(host(), done_timer_key(name)));
    } else {
      return TaskCall::on_missing();
    }
    answer(done.SerializeAsString());
  }
};

class CancelTaskCall final : public TaskCall<v1::CancelTask> {
 public:
  using TaskCall::TaskCall;

 protected:
  void on_found(const std::string& queue, const keyspace::KeyValue& task, v1::TaskDescription description) override {
    cancelled_.set_state(description.state());
    const std::string owner = ownership_key(queue, request().task());
    CommandBuilder command;
    command.if_mod_revision(task.key, task.mod).if_create_revision(owner, Revision(description.token()));
    add_task_deletion(view(), host().feature_level(), queue, task, command);
    write_command(command.build());
  }
  void done() override { answer(cancelled_.SerializeAsString()); }

 private:
  v1::TaskCancelled cancelled_;
};

// Works in batches, first on the tasks and then on the names that are remembered as done. A batch does not require its
// tasks to be still waiting, or busy workers would fail every one. A task that starts at that moment is cancelled.
class PurgeQueueCall final : public QueueCall<v1::PurgeQueue> {
 public:
  using QueueCall::QueueCall;

 protected:
  bool run_step(uint32_t& units) override {
    if (!check_no_pool()) return true;
    if (newest_revision_ == Revision()) newest_revision_ = view().revision();
    while (units > 0 && phase_ != Phase::kDone) {
      spend_budget(units, kTasksPerStep * kWorkUnitsPerTask);
      CommandBuilder command;
      command.if_create_revision(pool_key(queue()), Revision());
      batch_.Clear();
      if (phase_ == Phase::kTasks ? add_next_tasks(command) : add_next_done_names(command)) {
        write_command(command.build());
        return true;
      }
      advance();
    }
    if (phase_ == Phase::kDone) answer(purged_.SerializeAsString());
    return phase_ == Phase::kDone;
  }
  void done() override {
    advance();
    begin();
  }

 private:
  enum class Phase : uint8_t { kTasks, kDoneNames, kDone };

  // These two return whether they added something to the command.
  [[nodiscard]] bool add_next_tasks(CommandBuilder& command) {
    const keyspace::KeyspaceView state = view();
    const std::string prefix = item_key(queue(), {});
    next_ = scan_direct_children(state, prefix, from_.empty() ? prefix : from_, kTasksPerStep,
                                 [&](ByteView name, const keyspace::KeyValue& task) {
                                   if (!is_task(task) || !is_item_name(name) || task.mod > newest_revision_)
                                     return true;
                                   if (state.get(ownership_key(queue(), name))) {
                                     batch_.set_running(batch_.running() + 1);
                                   } else {
                                     batch_.set_tasks(batch_.tasks() + 1);
                                     add_task_deletion(state, host().feature_level(), queue(), task, command);
                                   }
                                   return true;
                                 });
    return batch_.tasks() > 0;
  }
  [[nodiscard]] bool add_next_done_names(CommandBuilder& command) {
    size_t count = 0;
    next_.reset();
    view().scan_records(done_timer_key({.queue = queue(), .task = {}}), from_, kTasksPerStep,
                        [&](ByteView key, const keyspace::Record&) {
                          command.erase_record(key);
                          if (++count == kTasksPerStep) next_ = std::string(key) + '\0';
                          return true;
                        });
    return count > 0;
  }
  void advance() {
    purged_.set_tasks(purged_.tasks() + batch_.tasks());
    purged_.set_running(purged_.running() + batch_.running());
    from_ = next_.value_or(std::string());
    if (!next_) phase_ = phase_ == Phase::kTasks ? Phase::kDoneNames : Phase::kDone;
  }

  Phase phase_ = Phase::kTasks;
  Revision newest_revision_;  // tasks that are put after the call began stay
  std::string from_;
  std::optional<std::string> next_;
  v1::QueuePurged batch_;
  v1::QueuePurged purged_;
};

// Retries one task or all of them. In the latter case it works in batches, first on failed tasks and then on dead ones,
// so that it does not meet a task again that it has retried.
class RetryTasksCall final : public QueueCall<v1::RetryTasks> {
 public:
  using QueueCall::QueueCall;

 protected:
  bool run_step(uint32_t& units) override {
    if (!check_no_pool()) return true;
    const keyspace::KeyspaceView state = view();
    const uint64_t unique_for_ms = queues().settings_of(state, queue()).unique_for_ms();
    while (units > 0) {
      spend_budget(units, kTasksPerStep * kWorkUnitsPerTask);
      CommandBuilder command;
      batch_.Clear();
      for (const std::string& task : next_batch(state)) {
        const TaskName name{.queue = queue(), .task = task};
        const RetryResult result = is_at_dead_tasks_ ? add_dead_task_retry(state, name, unique_for_ms, command)
                                                     : add_failed_task_retry(state, name, command);
        if (result == RetryResult::kRetried) batch_.set_tasks(batch_.tasks() + 1);
        if (result == RetryResult::kBlocked) batch_.set_skipped(batch_.skipped() + 1);
      }
      if (batch_.tasks() > 0) {
        write_command(command.build());
        return true;
      }
      if (!advance()) return true;
    }
    return false;
  }
  void done() override {
    if (advance()) begin();
  }

 private:
  [[nodiscard]] std::vector<std::string> next_batch(const keyspace::KeyspaceView& state) {
    next_.reset();
    if (!request().task().empty()) return {request().task()};
    std::vector<std::string> out;
    if (!is_at_dead_tasks_) {
      const std::string prefix = task_record_key(queue(), {});
      state.scan_records(prefix, from_, kTasksPerStep, [&](ByteView key, const keyspace::Record&) {
        out.emplace_back(key.substr(prefix.size()));
        return true;
      });
      if (out.size() == kTasksPerStep) next_ = prefix + out.back() + '\0';
      return out;
    }
    if (!state.namespaces().owns_dead_letters(queue())) return out;
    if (!has_listed_dead_tasks_) list_dead_tasks(state);
    if (has_listed_dead_tasks_) out = oldest_dead_tasks(state);
    if (!dead_tasks_.empty() && !next_) next_.emplace();
    return out;
  }
  // Dead tasks return in the order in which they died, which takes a list of all of them. This adds one slice to it.
  void list_dead_tasks(const keyspace::KeyspaceView& state) {
    const std::string prefix = item_key(dead_letter_queue_name(queue()), {});
    next_ = scan_direct_children(state, prefix, from_.empty() ? prefix : from_, kTasksPerStep,
                                 [&](ByteView name, const keyspace::KeyValue& key) {
                                   if (is_item_name(name)) dead_tasks_.emplace(key.mod, name);
                                   return true;
                                 });
    has_listed_dead_tasks_ = !next_;
  }
  [[nodiscard]] std::vector<std::string> oldest_dead_tasks(const keyspace::KeyspaceView& state) {
    const bool has_keys = queues().settings_of(state, queue()).running_per_key_max() > 0;
    std::vector<std::string> out;
    std::map<std::string, std::string> last_of_key;
    for (size_t bytes = 0; !dead_tasks_.empty() && out.size() < kTasksPerStep && bytes <= kRetryBatchBytes;) {
      const std::string& task = dead_tasks_.top().second;
      // The tasks of one command are ordered by name, so one that would overtake another of its key starts the next.
      if (has_keys && std::exchange(last_of_key[task.substr(0, task.find(':'))], task) > task) break;
      const std::string key = item_key(dead_letter_queue_name(queue()), task);
      if (const auto dead = state.get(key)) bytes += dead->value.size();
      out.push_back(task);
      dead_tasks_.pop();
    }
    return out;
  }
  // Moves on to the next batch. If there is none, it ends the call and returns false.
  [[nodiscard]] bool advance() {
    retried_.set_tasks(retried_.tasks() + batch_.tasks());
    retried_.set_skipped(retried_.skipped() + batch_.skipped());
    const std::string& task = request().task();
    const bool has_found_it = !task.empty() && retried_.tasks() > 0;
    if (!has_found_it && (next_ || !is_at_dead_tasks_)) {
      from_ = next_.value_or(std::string());
      if (!next_) is_at_dead_tasks_ = true;
      return true;
    }
    if (task.empty() || has_found_it) {
      answer(retried_.SerializeAsString());
    } else if (retried_.skipped() > 0) {
      fail(native_error(
          keyspace::GrpcCode::kFailedPrecondition, reason::kInUse,
          fmt::format("the dead task {} stays: a worker has it, or {} has a task of that name", task, queue())));
    } else {
      fail(native_error(keyspace::GrpcCode::kNotFound, reason::kNoTask,
                        fmt::format("no task {} of {} has failed", task, queue())));
    }
    return false;
  }

  using DeadTask = std::pair<Revision, std::string>;

  bool is_at_dead_tasks_ = false;
  bool has_listed_dead_tasks_ = false;
  std::priority_queue<DeadTask, std::deque<DeadTask>, std::greater<>> dead_tasks_;
  std::string from_;
  std::optional<std::string> next_;
  v1::TasksRetried batch_;
  v1::TasksRetried retried_;
};

}  // namespace

constinit const InspectionFactory kListTasks = make_inspection<ListTasksCall>;
constinit const InspectionFactory kDescribeTask = make_inspection<DescribeTaskCall>;
constinit const InspectionFactory kCancelTask = make_inspection<CancelTaskCall>;
constinit const InspectionFactory kPurgeQueue = make_inspection<PurgeQueueCall>;
constinit const InspectionFactory kRetryTasks = make_inspection<RetryTasksCall>;

}  // namespace conclave::coordination
