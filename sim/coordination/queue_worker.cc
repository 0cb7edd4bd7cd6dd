#include "sim/coordination/queue_worker.h"

#include <fmt/format.h>

#include "coordination/pool/pool_records.h"
#include "etcd/rpc.pb.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;

constexpr Duration kMeanWorkTime = milliseconds(300);
// The task with this name always fails.
constexpr std::string_view kPoisonTask = "t0";

}  // namespace

QueueWorker::~QueueWorker() {
  // The process has ended, so it stops working on all its tasks.
  for (const auto& [queue, book] : tasks_by_queue_) {
    for (const auto& [name, item] : book.owned()) check_.note_work_stopped(queue, name, item.token);
  }
}

bool QueueWorker::is_safe() const {
  return owner_.session_core().is_safe(owner_.now());
}

void QueueWorker::submit_request(v1::SessionRequest request, const std::string& queue) {
  owner_.note_pool_operation(owner_.session_core().submit_queue_request(owner_.now(), std::move(request)),
                             client::worker_name(queue, "w"));
}

void QueueWorker::do_random_action(uint64_t queues, uint64_t tasks) {
  if (random_.chance(1, 3)) {
    subscribe_to_queues(queues);
    return;
  }
  if (random_.chance(1, 5)) {
    take_tasks(queues);
    return;
  }
  v1::SessionRequest request;
  v1::Enqueue& enqueue = *request.mutable_enqueue();
  enqueue.set_queue(fmt::format("queue{}", random_.below(queues)));
  enqueue.set_task(fmt::format("t{}", random_.below(tasks)));
  enqueue.set_payload(NodeCheck::kRepeatableValuePrefix + cluster_.next_value());
  if (random_.chance(1, 3)) enqueue.set_delay_ms(random_.below(3000));
  submit_request(request, enqueue.queue());
}

void QueueWorker::subscribe_to_queues(uint64_t queues) {
  v1::SessionRequest request;
  v1::Consume& consume = *request.mutable_consume();
  const uint64_t first = random_.below(queues);
  const uint64_t count = 1 + random_.below(queues);
  for (uint64_t i = 0; i < count; ++i) consume.add_queues(fmt::format("queue{}", (first + i) % queues));
  consume.set_capacity(static_cast<uint32_t>(random_.below(5)));
  consume.set_once(random_.chance(1, 8));
  submit_request(request, consume.queues(0));
}

void QueueWorker::take_tasks(uint64_t queues) {
  v1::SessionRequest request;
  v1::Take& take = *request.mutable_take();
  const uint64_t first = random_.below(queues);
  const uint64_t count = 1 + random_.below(queues);
  for (uint64_t i = 0; i < count; ++i) take.add_queues(fmt::format("queue{}", (first + i) % queues));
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
    const auto found = pending_reports_.find(ended->operation);
    if (found == pending_reports_.end()) return;
    tasks_by_queue_[found->second.queue].end_return(found->second.item.name, found->second.item.token);
    pending_reports_.erase(found);
  }
}

void QueueWorker::apply_item_changes(const std::string& queue, const std::vector<client::OwnedItems::Change>& changes) {
  for (const auto& [kind, item] : changes) {
    if (kind == client::OwnedItems::Change::Kind::kLost) {
      check_.note_work_stopped(queue, item.name, item.token);
      continue;
    }
    check_.note_work_started(queue, item.name, item.token, owner_.session_core().id(), *this);
    // Occasionally simulate a hung worker that never finishes the task.
    if (!is_cooperative_ && random_.chance(1, 20)) continue;
    owner_.schedule(random_.exponential(kMeanWorkTime),
                    [this, task = Task{.queue = queue, .item = item}] { finish_task(task); });
  }
}

void QueueWorker::finish_task(const Task& task) {
  client::OwnedItems& book = tasks_by_queue_[task.queue];
  if (book.token_of(task.item.name) != task.item.token) return;
  if (random_.chance(1, 6)) {
    complete_by_transaction(task);
    return;
  }
  v1::SessionRequest request;
  const uint64_t draw = random_.below(16);
  if (draw == 0) {
    request.mutable_give_back()->set_pool(task.queue);
    request.mutable_give_back()->set_item(task.item.name);
    request.mutable_give_back()->set_token(task.item.token);
  } else if (draw < 4 || (task.item.name == kPoisonTask && !is_cooperative_)) {
    v1::Failed& failed = *request.mutable_failed();
    failed.set_queue(task.queue);
    failed.set_task(task.item.name);
    failed.set_token(task.item.token);
    failed.set_error("simulated");
    // After several failures the default backoff would outlast the run, so request a short one.
    if (task.item.attempts > 3 || random_.coin()) failed.set_retry_after_ms(random_.below(300));
  } else {
    request.mutable_done()->set_queue(task.queue);
    request.mutable_done()->set_task(task.item.name);
    request.mutable_done()->set_token(task.item.token);
  }
  book.begin_return(task.item.name, task.item.token);
  check_.note_work_stopped(task.queue, task.item.name, task.item.token);
  const uint64_t operation = owner_.session_core().submit_queue_request(owner_.now(), std::move(request));
  pending_reports_[operation] = task;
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
  etcdserverpb::PutRequest& result = *request.add_success()->mutable_request_put();
  result.set_key("result/" + task.item.name);
  result.set_value(NodeCheck::kRepeatableValuePrefix + cluster_.next_value());
  cluster_.call(cluster_.pick_server(), "/etcdserverpb.KV/Txn", request);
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
