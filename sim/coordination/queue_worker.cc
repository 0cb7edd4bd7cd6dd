#include "sim/coordination/queue_worker.h"

#include <set>

#include <fmt/format.h>

#include "coordination/work/pool_records.h"
#include "etcd/rpc.pb.h"
#include "sim/coordination/queue_workload.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;

constexpr Duration kMeanWorkTime = milliseconds(300);
constexpr Duration kMeanCooperativeWorkTime = milliseconds(30);
// A timer of this length outlasts the run, so it stays behind unless it is cleaned up.
constexpr uint64_t kEndlessMs = 3'600'000;

std::string result_of(const client::PoolItem& task) {
  return fmt::format("{} under {}", task.value, task.token);
}

v1::SessionRequest done_request_of(const std::string& queue, const client::PoolItem& task) {
  v1::SessionRequest request;
  request.mutable_done()->set_queue(queue);
  request.mutable_done()->set_task(task.name);
  request.mutable_done()->set_token(task.token);
  request.mutable_done()->set_result(result_of(task));
  return request;
}

}  // namespace

QueueWorker::~QueueWorker() {
  // The process has ended, so it stops working on all its tasks.
  for (const auto& [queue, book] : tasks_by_queue_) {
    for (const auto& [name, item] : book.owned()) checks_.ownership.note_work_stopped(queue, name, item.token);
  }
}

bool QueueWorker::is_safe() const {
  return owner_.session_core().is_safe(owner_.now());
}

void QueueWorker::submit_request(v1::SessionRequest request, const std::string& queue) {
  owner_.note_pool_operation(owner_.session_core().submit_queue_request(owner_.now(), std::move(request)),
                             client::worker_name(queue, "w"));
}

void QueueWorker::do_random_action() {
  const uint64_t draw = random_.below(16);
  if (draw < 5) {
    subscribe_to_queues();
  } else if (draw < 7) {
    take_tasks();
  } else if (draw < 11) {
    enqueue();
  } else if (draw < 14) {
    enqueue_many();
  } else {
    enqueue_lasting_task();
  }
}

void QueueWorker::enqueue() {
  v1::SessionRequest request;
  v1::Enqueue& enqueue = *request.mutable_enqueue();
  enqueue.set_queue(draw_queue(knobs_, random_));
  // The later ones of a burst are planned before the first is applied.
  for (uint64_t count = random_.chance(1, 4) ? 3 : 1; count > 0; --count) {
    enqueue.set_task(draw_task(knobs_, random_));
    enqueue.set_payload(NodeCheck::kRepeatableValuePrefix + cluster_.next_value());
    enqueue.set_delay_ms(random_.chance(1, 3) ? random_.below(3000) : 0);
    submit_request(request, enqueue.queue());
  }
}

void QueueWorker::enqueue_many() {
  v1::SessionRequest request;
  const bool has_headers = random_.coin();
  v1::EnqueueMany& enqueue = has_headers ? *request.mutable_enqueue_with_headers() : *request.mutable_enqueue_many();
  enqueue.set_queue(draw_queue(knobs_, random_));
  std::set<std::string> names;
  for (uint64_t count = 1 + random_.below(4); count > 0; --count) {
    const std::string name = draw_task(knobs_, random_);
    if (!names.insert(name).second) continue;
    v1::NewTask& task = *enqueue.add_tasks();
    task.set_task(name);
    task.set_payload(NodeCheck::kRepeatableValuePrefix + cluster_.next_value());
    if (random_.chance(1, 4)) task.set_delay_ms(random_.below(3000));
    if (!has_headers) continue;
    v1::Header& header = *task.add_headers();
    header.set_name("payload");
    header.set_value(task.payload());
    checks_.attachments.note_headers(task.payload());
  }
  enqueue.set_if_absent(random_.chance(1, 3));
  if (random_.coin()) enqueue.set_unique_for_ms(random_.chance(1, 16) ? kEndlessMs : random_.below(8000));
  if (random_.chance(1, 3)) add_guard(enqueue);
  submit_request(request, enqueue.queue());
}

// Guards the call with a running task, or with the absence of another.
void QueueWorker::add_guard(v1::EnqueueMany& enqueue) {
  v1::KeyGuard& guard = *enqueue.add_guards();
  const std::map<std::string, client::PoolItem>& owned = tasks_by_queue_[enqueue.queue()].owned();
  if (owned.empty()) {
    guard.set_key(coordination::item_key(enqueue.queue(), draw_task(knobs_, random_)));
    guard.set_create_revision(0);
    return;
  }
  const client::PoolItem& task = owned.begin()->second;
  guard.set_key(coordination::ownership_key(enqueue.queue(), task.name));
  guard.set_create_revision(task.token);
  v1::KeyGuard& is_same = *enqueue.add_guards();
  is_same.set_key(coordination::item_key(enqueue.queue(), task.name));
  is_same.set_mod_revision_below(task.token);
}

void QueueWorker::enqueue_lasting_task() {
  const std::string queue = draw_queue(knobs_, random_);
  const std::string task = draw_lasting_task(random_);
  if (checks_.history.tasks().contains({queue, task})) return;
  v1::SessionRequest request;
  v1::Enqueue& enqueue = *request.mutable_enqueue();
  enqueue.set_queue(queue);
  enqueue.set_task(task);
  enqueue.set_payload(NodeCheck::kRepeatableValuePrefix + cluster_.next_value());
  const bool is_endless = random_.chance(1, 16);
  if (task != kFailingTask && task != kCrashingTask)
    enqueue.set_delay_ms(is_endless ? kEndlessMs : random_.below(12'000));
  submit_request(request, queue);
}

void QueueWorker::draw_queues(google::protobuf::RepeatedPtrField<std::string>& queues) {
  const uint64_t first = random_.below(knobs_.queues);
  const uint64_t count = 1 + random_.below(knobs_.queues);
  for (uint64_t i = 0; i < count; ++i) queues.Add(fmt::format("queue{}", (first + i) % knobs_.queues));
  if (random_.chance(1, 8)) queues.Add(fmt::format("queue{}.dead", first));
}

void QueueWorker::subscribe_to_queues() {
  v1::SessionRequest request;
  v1::Consume& consume = *request.mutable_consume();
  draw_queues(*consume.mutable_queues());
  consume.set_capacity(static_cast<uint32_t>(random_.below(5)));
  consume.set_once(random_.chance(1, 8));
  consume.set_take_turns(random_.chance(1, 3));
  submit_request(request, consume.queues(0));
}

void QueueWorker::take_tasks() {
  v1::SessionRequest request;
  v1::Take& take = *request.mutable_take();
  draw_queues(*take.mutable_queues());
  take.set_count(static_cast<uint32_t>(random_.below(4)));
  if (random_.coin()) take.set_up_to_ms(1 + random_.below(400));
  submit_request(request, take.queues(0));
}

void QueueWorker::handle_event(const client::SessionEvent& event) {
  if (const auto* told = std::get_if<client::ItemsUpdated>(&event)) {
    if (told->items.pool().starts_with("queue"))
      apply_item_changes(told->items.pool(), tasks_by_queue_[told->items.pool()].apply_update(told->items));
  } else if (const auto* state = std::get_if<client::StateChanged>(&event)) {
    const bool is_over =
        state->state == client::SessionState::kExpired || state->state == client::SessionState::kClosed;
    if (!is_over) return;
    for (auto& [queue, book] : tasks_by_queue_) apply_item_changes(queue, book.lose_all());
  } else if (const auto* ended = std::get_if<client::OperationEnded>(&event)) {
    // The C++ core gives up on a DoneMany that is refused again and again.
    const bool goes_singly = merged_reports_.erase(ended->operation) > 0 && ended->outcome != client::Outcome::kDone &&
                             owner_.session_core().state() < client::SessionState::kExpired;
    while (const auto reported = pending_reports_.extract(ended->operation)) {
      const Task& task = reported.mapped();
      if (goes_singly) {
        report(task, done_request_of(task.queue, task.item));
      } else {
        tasks_by_queue_[task.queue].end_return(task.item.name, task.item.token);
      }
    }
  }
}

void QueueWorker::apply_item_changes(const std::string& queue, const std::vector<client::OwnedItems::Change>& changes) {
  for (const auto& [kind, item] : changes) {
    if (kind == client::OwnedItems::Change::Kind::kLost) {
      checks_.ownership.note_work_stopped(queue, item.name, item.token);
      last_lost_task_[queue] = item;
      continue;
    }
    if (kind != client::OwnedItems::Change::Kind::kAssigned) continue;
    checks_.ownership.note_work_started(queue, item.name, item.token, owner_.session_core().id(), *this);
    // Occasionally simulate a hung worker that never finishes the task.
    if (!is_cooperative_ && random_.chance(1, 20)) continue;
    owner_.schedule(random_.exponential(is_cooperative_ ? kMeanCooperativeWorkTime : kMeanWorkTime),
                    [this, task = Task{.queue = queue, .item = item}] { finish_task(task); });
  }
}

void QueueWorker::finish_task(const Task& task) {
  if (tasks_by_queue_[task.queue].token_of(task.item.name) != task.item.token) return;
  if (!is_cooperative_ && knobs_.has_crashing_task && task.item.name == kCrashingTask) {
    owner_.crash();
    // The liveness phase may begin first, and then the process lives on.
    owner_.schedule(kMeanWorkTime, [this, task] { finish_task(task); });
    return;
  }
  v1::SessionRequest request;
  const uint64_t draw = random_.below(20);
  if (!is_cooperative_ && (draw < 3 || task.item.name == kFailingTask)) {
    request = draw_failure(task);
  } else if (draw == 3) {
    request.mutable_give_back()->set_pool(task.queue);
    request.mutable_give_back()->set_item(task.item.name);
    request.mutable_give_back()->set_token(task.item.token);
  } else if (draw == 4 && !is_cooperative_) {
    request.mutable_postpone()->set_queue(task.queue);
    request.mutable_postpone()->set_task(task.item.name);
    request.mutable_postpone()->set_token(task.item.token);
    request.mutable_postpone()->set_delay_ms(random_.below(1000));
  } else if (draw > 16) {
    complete_by_transaction(task);
    return;
  } else if (draw > 11) {
    complete_together(task);
    return;
  } else {
    request = done_request_of(task.queue, task.item);
  }
  report(task, std::move(request));
}

v1::SessionRequest QueueWorker::draw_failure(const Task& task) {
  v1::SessionRequest request;
  v1::Failed& failed = *request.mutable_failed();
  failed.set_queue(task.queue);
  failed.set_task(task.item.name);
  failed.set_token(task.item.token);
  failed.set_error("simulated");
  if (random_.coin()) failed.set_stack_trace(fmt::format("under {}", task.item.token));
  // After several failures the default backoff would outlast the run, so request a short one.
  if (task.item.attempts > 2 || random_.coin())
    failed.set_retry_after_ms(random_.below(random_.chance(1, 8) ? 5000 : 300));
  const uint64_t draw = random_.below(16);
  failed.set_do_not_retry(draw == 0);
  failed.set_was_refused(draw == 1 || draw == 2);
  return request;
}

void QueueWorker::report(const Task& task, v1::SessionRequest request) {
  const uint64_t operation = owner_.session_core().submit_queue_request(owner_.now(), std::move(request));
  note_report(operation, task);
  owner_.note_pool_operation(operation, client::worker_name(task.queue, "w"));
}

void QueueWorker::note_report(uint64_t operation, const Task& task) {
  tasks_by_queue_[task.queue].begin_return(task.item.name, task.item.token);
  checks_.ownership.note_work_stopped(task.queue, task.item.name, task.item.token);
  pending_reports_.emplace(operation, task);
}

// Completes the task with others of its queue, and perhaps with one that the worker has lost.
void QueueWorker::complete_together(const Task& task) {
  std::vector<client::PoolItem> parts;
  if (auto lost = last_lost_task_.extract(task.queue)) parts.push_back(std::move(lost.mapped()));
  for (const auto& [name, item] : tasks_by_queue_[task.queue].owned()) {
    if (name == task.item.name || (name != kFailingTask && name != kCrashingTask)) parts.push_back(item);
  }
  v1::SessionRequest request;
  request.mutable_done_many()->set_queue(task.queue);
  for (const client::PoolItem& item : parts) {
    v1::DoneTask& part = *request.mutable_done_many()->add_tasks();
    part.set_task(item.name);
    part.set_token(item.token);
    part.set_result(result_of(item));
  }
  const uint64_t operation = owner_.session_core().submit_queue_request(owner_.now(), std::move(request));
  merged_reports_.insert(operation);
  for (const client::PoolItem& item : parts) note_report(operation, {.queue = task.queue, .item = item});
  owner_.note_pool_operation(operation, client::worker_name(task.queue, "w"));
}

// Completes a task with a plain etcd transaction. The worker learns of success when its session loses the task.
void QueueWorker::complete_by_transaction(const Task& task) {
  etcdserverpb::TxnRequest request;
  const std::string key = coordination::item_key(task.queue, task.item.name);
  etcdserverpb::Compare& is_its = *request.add_compare();
  is_its.set_target(etcdserverpb::Compare::CREATE);
  is_its.set_key(coordination::ownership_key(task.queue, task.item.name));
  is_its.set_create_revision(task.item.token);
  etcdserverpb::Compare& is_same = *request.add_compare();
  is_same.set_target(etcdserverpb::Compare::MOD);
  is_same.set_result(etcdserverpb::Compare::LESS);
  is_same.set_key(key);
  is_same.set_mod_revision(task.item.token);
  request.add_success()->mutable_request_delete_range()->set_key(key);
  // The result is smaller than the task, so a full quota must let it pass on any server that knows the assignment.
  request.add_success()->mutable_request_put()->set_key("result/" + task.item.name);
  const size_t node = cluster_.pick_server();
  const bool is_known = cluster_.service(node) != nullptr &&
                        cluster_.server(node)->replica()->keyspace().revision().value() >= task.item.token;
  cluster_.call(node, "/etcdserverpb.KV/Txn", request, [&checks = checks_, task, is_known](const NodeResponse& answer) {
    if (is_known && answer.error == keyspace::ErrorId::kNoSpace)
      checks.ownership.note_completion_did_not_fit(task.queue, task.item.name, task.item.token);
  });
  // Try again later in case the transaction failed.
  owner_.schedule(Duration(std::chrono::seconds(2)), [this, task] { finish_task(task); });
}

void QueueWorker::begin_liveness_phase() {
  is_cooperative_ = true;
  for (const auto& [queue, book] : tasks_by_queue_) {
    const std::map<std::string, client::PoolItem> owned = book.owned();
    for (const auto& [name, item] : owned) {
      owner_.schedule(random_.exponential(kMeanWorkTime),
                      [this, task = Task{.queue = queue, .item = item}] { finish_task(task); });
    }
  }
}

}  // namespace conclave::sim
