// The operators' calls for the tasks of a queue (conclave/v1/queue.proto).
#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "coordination/queue/blame.h"
#include "coordination/queue/queue_call.h"
#include "coordination/queue/queue_calls.h"
#include "coordination/queue/queue_commands.h"
#include "coordination/timer/timers.h"

namespace conclave::coordination {
namespace {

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

}  // namespace

constinit const InspectionFactory kListTasks = make_inspection<ListTasksCall>;
constinit const InspectionFactory kDescribeTask = make_inspection<DescribeTaskCall>;
constinit const InspectionFactory kCancelTask = make_inspection<CancelTaskCall>;

}  // namespace conclave::coordination
