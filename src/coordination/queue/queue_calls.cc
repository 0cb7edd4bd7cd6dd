#include "coordination/queue/queue_calls.h"

#include <optional>
#include <utility>

#include <fmt/format.h>

#include "coordination/pool/pool_records.h"
#include "coordination/queue/queue_commands.h"
#include "coordination/queue/queues.h"
#include "coordination/recipe.h"
#include "coordination/sessions.h"

namespace conclave::coordination {
namespace {

using keyspace::GrpcCode;

constexpr uint32_t kPageEntriesMax = 1000;
constexpr uint32_t kKeysPerStep = 128;
constexpr uint32_t kWorkUnitsPerTask = 4;
// These limit one Retry command, which copies the payloads of dead tasks.
constexpr size_t kRetryBatchBytes = size_t{1} << 20;
constexpr size_t kRetryBatchTasksMax = 128;

v1::QueueDescription describe(const Queues& queues, const keyspace::KeyspaceView& view, Instant now,
                              const std::string& name) {
  v1::QueueDescription out;
  out.set_name(name);
  const std::string dead = item_key(dead_letter_queue_name(name), {});
  const std::string end = claim_prefix_end(dead);
  out.set_dead(view.count(keyspace::KeyRange::of(dead, end)));
  const std::optional<Queues::Summary> summary = queues.summary(name);
  if (!summary) return out;
  out.set_waiting(static_cast<int64_t>(summary->waiting));
  out.set_running(static_cast<int64_t>(summary->running));
  out.set_later(static_cast<int64_t>(summary->delayed));
  out.set_workers(static_cast<int64_t>(summary->workers));
  if (summary->oldest != Revision()) out.set_oldest_ms(to_milliseconds(queues.age_of(now, summary->oldest)));
  const std::string owned = ownership_key(name, summary->longest_running_task);
  const auto owner = summary->longest_running_task.empty() ? std::nullopt : view.get(owned);
  if (!owner) return out;
  v1::TaskDescription& longest_running_task = *out.mutable_longest();
  longest_running_task.set_task(summary->longest_running_task);
  longest_running_task.set_state(v1::RUNNING);
  longest_running_task.set_worker(std::string(owner->value));
  longest_running_task.set_token(owner->create.value());
  longest_running_task.set_session(owner->lease.value());
  longest_running_task.set_for_ms(to_milliseconds(queues.age_of(now, owner->create)));
  return out;
}

// The base of calls whose request names one queue.
template <class Request>
class QueueCall : public ReadModifyWriteCall {
 public:
  using ReadModifyWriteCall::ReadModifyWriteCall;

 protected:
  void on_request(ByteView message) final {
    if (!parse_request(message, request_)) return;
    const std::optional<std::string_view> why = validate_pool_name(queue());
    if (why) return fail(native_error(GrpcCode::kInvalidArgument, kInvalidNameReason, *why));
    if constexpr (requires { request_.count(); }) {
      if (!check(request_.count() <= kPageEntriesMax, "at most 1,000 tasks fit into one page")) return;
    }
    read();
  }
  [[nodiscard]] const Request& request() const { return request_; }
  [[nodiscard]] const std::string& queue() const {
    if constexpr (requires { request_.queue(); }) {
      return request_.queue();
    } else {
      return request_.name();
    }
  }
  [[nodiscard]] const Queues& queues() const { return host().sessions().queues(); }
  // Ends the call with NO_QUEUE and returns false if the queue does not exist.
  [[nodiscard]] bool check_queue() {
    if (is_queue(view(), queue())) return true;
    fail(native_error(GrpcCode::kNotFound, "NO_QUEUE",
                      fmt::format("nobody has ever taken a task from a queue {}", queue())));
    return false;
  }

 private:
  Request request_;
};

class DescribeQueueCall final : public QueueCall<v1::DescribeQueue> {
 public:
  using QueueCall::QueueCall;

 protected:
  bool run_step(uint32_t& units) override {
    if (!check_queue()) return true;
    if (!queues().summary(queue())) {
      spend_budget(units, units);
      return false;  // the queue is still loading, so try again in the next turn
    }
    answer(describe(queues(), view(), host().now(), queue()).SerializeAsString());
    return true;
  }
};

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
      spend_budget(units, kKeysPerStep * kWorkUnitsPerTask);
      const std::optional<std::string> next = scan_direct_children(
          state, prefix, scan_from_, kKeysPerStep, [&](ByteView name, const keyspace::KeyValue& key) {
            return key.lease.is_set() || !is_item_name(name) || add_to_page(state, name, key);
          });
      if (!next) {
        answer(list_.SerializeAsString());
        return true;
      }
      scan_from_ = *next;
    }
    return false;
  }

 private:
  // Adds a task to the page. Returns false if the page is already full.
  [[nodiscard]] bool add_to_page(const keyspace::KeyspaceView& state, ByteView name, const keyspace::KeyValue& key) {
    const int most = static_cast<int>(request().count() == 0 ? kPageEntriesMax : request().count());
    if (list_.tasks_size() == most) {
      list_.set_more(true);
      return false;
    }
    v1::TaskDescription& task = *list_.add_tasks();
    task.set_task(std::string(name));
    const TaskRecord record = task_record(state, queue(), key);
    task.set_attempts(record.attempts);
    task.set_error(record.error);
    if (const auto owner = state.get(ownership_key(queue(), name))) {
      task.set_state(v1::RUNNING);
      task.set_worker(std::string(owner->value));
      task.set_token(owner->create.value());
      task.set_session(owner->lease.value());
      task.set_for_ms(to_milliseconds(queues().age_of(host().now(), owner->create)));
    } else if (is_delayed(state, queue(), key)) {
      task.set_state(v1::LATER);
    }
    return true;
  }

  std::string scan_from_;
  v1::TaskList list_;
};

// Retries one task or all of them. In the latter case it works in batches, first on dead tasks and then on failed ones.
class RetryTasksCall final : public QueueCall<v1::RetryTasks> {
 public:
  using QueueCall::QueueCall;

 protected:
  bool run_step(uint32_t& units) override {
    const keyspace::KeyspaceView state = view();
    while (units > 0) {
      spend_budget(units, kKeysPerStep * kWorkUnitsPerTask);
      next_scan_key_.reset();
      CommandBuilder command;
      retries_in_flight_ = 0;
      for (const std::string& name : next_retry_batch(state)) {
        if (add_task_retry(state, queue(), name, command)) ++retries_in_flight_;
      }
      if (retries_in_flight_ > 0) {
        write_command(command.build());
        return true;
      }
      if (!advance_to_next_batch()) return true;
    }
    return false;
  }
  void done() override {
    retried_count_ += retries_in_flight_;
    if (advance_to_next_batch()) begin();
  }

 private:
  // Returns the next batch of task names to retry.
  [[nodiscard]] std::vector<std::string> next_retry_batch(const keyspace::KeyspaceView& state) {
    if (!request().task().empty()) return {request().task()};
    std::vector<std::string> out;
    if (is_scanning_failures_) {
      const std::string prefix = task_record_key(queue(), {});
      state.scan_records(prefix, scan_from_, kRetryBatchTasksMax, [&](ByteView key, const keyspace::Record&) {
        out.emplace_back(key.substr(prefix.size()));
        return true;
      });
      if (out.size() == kRetryBatchTasksMax) next_scan_key_ = prefix + out.back() + '\0';
      return out;
    }
    const std::string prefix = item_key(dead_letter_queue_name(queue()), {});
    size_t bytes = 0;
    next_scan_key_ = scan_direct_children(state, prefix, scan_from_.empty() ? prefix : scan_from_, kKeysPerStep,
                                          [&](ByteView name, const keyspace::KeyValue& key) {
                                            if (bytes > kRetryBatchBytes) return false;
                                            bytes += key.value.size();
                                            out.emplace_back(name);
                                            return true;
                                          });
    if (bytes > kRetryBatchBytes) next_scan_key_ = prefix + out.back() + '\0';
    return out;
  }
  // Moves on to the next batch. If there is none, it sends the response and returns false.
  [[nodiscard]] bool advance_to_next_batch() {
    const bool is_one = !request().task().empty();
    if (!is_one && (next_scan_key_ || !is_scanning_failures_)) {
      scan_from_ = next_scan_key_.value_or(std::string());
      if (!next_scan_key_) is_scanning_failures_ = true;
      return true;
    }
    if (is_one && retried_count_ == 0) {
      fail(native_error(GrpcCode::kNotFound, "NO_TASK",
                        fmt::format("no task {} of {} has failed", request().task(), queue())));
      return false;
    }
    v1::TasksRetried out;
    out.set_tasks(retried_count_);
    answer(out.SerializeAsString());
    return false;
  }

  bool is_scanning_failures_ = false;
  std::string scan_from_;
  std::optional<std::string> next_scan_key_;
  int64_t retries_in_flight_ = 0;  // the number of tasks in the command in flight
  int64_t retried_count_ = 0;
};

class DeleteQueueCall final : public QueueCall<v1::DeleteQueue> {
 public:
  using QueueCall::QueueCall;

 protected:
  bool run_step(uint32_t& units) override {
    if (!check_queue()) return true;
    const std::optional<Queues::Summary> summary = queues().summary(queue());
    if (!summary) {
      spend_budget(units, units);
      return false;
    }
    if (summary->workers > 0 || summary->running > 0) {
      fail(native_error(GrpcCode::kFailedPrecondition, "IN_USE",
                        fmt::format("{} sessions take tasks from {}, and {} tasks run", summary->workers, queue(),
                                    summary->running)));
    } else {
      write_command(encode_delete_queue(view(), queue()));
    }
    return true;
  }
  void done() override { answer(v1::QueueDeleted().SerializeAsString()); }
};

class ListQueuesCall final : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  void on_request(ByteView message) override {
    if (!parse_request(message, request_)) return;
    if (check(request_.count() <= kPageEntriesMax, "at most 1,000 queues fit into one page")) read();
  }
  bool run_step(uint32_t&) override {
    const int most = static_cast<int>(request_.count() == 0 ? kPageEntriesMax : request_.count());
    const std::string from = queue_key(request_.after()) + (request_.after().empty() ? "" : std::string(1, '\0'));
    const std::string end = claim_prefix_end(kQueueKeyPrefix);
    v1::QueueList list;
    (void)view().scan(keyspace::KeyRange::of(from, end), 2 * kPageEntriesMax, [&](const keyspace::KeyValue& key) {
      const std::string name(key.key.substr(kQueueKeyPrefix.size()));
      if (!host().check_caller().require_read_below(name).allows()) return true;
      if (list.queues_size() == most) {
        list.set_more(true);
        return false;
      }
      *list.add_queues() = describe(host().sessions().queues(), view(), host().now(), name);
      return true;
    });
    answer(list.SerializeAsString());
    return true;
  }

 private:
  v1::ListQueues request_;
};

}  // namespace

constinit const InspectionFactory kDescribeQueue = make_inspection<DescribeQueueCall>;
constinit const InspectionFactory kListQueues = make_inspection<ListQueuesCall>;
constinit const InspectionFactory kListTasks = make_inspection<ListTasksCall>;
constinit const InspectionFactory kRetryTasks = make_inspection<RetryTasksCall>;
constinit const InspectionFactory kDeleteQueue = make_inspection<DeleteQueueCall>;

}  // namespace conclave::coordination
