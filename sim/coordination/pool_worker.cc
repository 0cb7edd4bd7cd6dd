#include "sim/coordination/pool_worker.h"

#include <fmt/format.h>

#include "base/key_layout.h"

namespace conclave::sim {
namespace {

using client::Outcome;
using std::chrono::milliseconds;

constexpr Duration kMeanItemWorkTime = milliseconds(150);
// The mean delay before a write reaches the fenced resource.
constexpr Duration kMeanWriteDelay = milliseconds(400);

}  // namespace

PoolWorker::~PoolWorker() {
  // The process has ended, so it stops working on all its items.
  for (const auto& [name, item] : items_.owned()) check_.note_work_stopped(pool_name_, name, item.token);
}

bool PoolWorker::is_safe() const {
  return owner_.session_core().is_safe(owner_.now());
}

bool PoolWorker::is_worker_claim(const std::string& name) {
  const std::optional<v1::Membership> membership = client::parse_member_name(name);
  return membership && membership->group().ends_with(kWorkersSide);
}

void PoolWorker::do_random_action(uint64_t pools) {
  if (membership_token_ == 0 && join_operation_ == 0) {
    // Return all items of the previous pool first. The server lists an item until it is returned, so a worker that
    // rejoined too early would mistake the item for a new assignment.
    if (!items_.owned().empty() || !stale_item_returns_.empty()) return;
    // Draw in separate statements, because compilers evaluate arguments in different orders.
    const bool if_free = random_.chance(1, 3);
    const std::string worker = fmt::format("w{}", random_.below(kWorkerNameCount));
    serve(fmt::format("pool{}", random_.below(pools)), worker, if_free);
  } else if (membership_token_ == 0) {
    if (random_.chance(1, 8)) owner_.session_core().cancel(owner_.now(), join_operation_);
  } else if (random_.chance(1, 3)) {
    serve(pool_name_, worker_name_, false);
  } else if (random_.chance(1, 8)) {
    const std::string name = client::worker_name(pool_name_, worker_name_);
    owner_.note_pool_operation(
        owner_.session_core().stop_serving(owner_.now(), name, std::exchange(membership_token_, 0)), name);
    if (random_.coin()) return;
    // Leave for a restart, so that the items wait for the next worker of this name.
    const auto keep_ms = static_cast<uint32_t>(1 + random_.below(6000));
    const std::map<std::string, client::PoolItem> owned = items_.owned();
    for (const auto& [item, state] : owned) give_back(item, state.token, keep_ms);
  } else if (!items_.owned().empty() && random_.chance(1, 8)) {
    const client::PoolItem item = items_.owned().begin()->second;
    give_back(item.name, item.token);
  }
}

void PoolWorker::serve(const std::string& pool, const std::string& worker, bool if_free) {
  v1::Serve serve;
  serve.set_pool(pool);
  serve.set_worker(worker);
  serve.set_address(NodeCheck::kRepeatableValuePrefix + worker);
  serve.set_if_free(if_free);
  if (random_.coin()) serve.set_capacity(static_cast<uint32_t>(random_.below(12)));
  if (random_.chance(1, 3)) serve.set_weight(1 + static_cast<uint32_t>(random_.below(4)));
  pool_name_ = pool;
  worker_name_ = worker;
  join_operation_ = owner_.session_core().serve(owner_.now(), std::move(serve));
  owner_.note_pool_operation(join_operation_, client::worker_name(pool, worker));
}

void PoolWorker::handle_event(const client::SessionEvent& event) {
  if (const auto* told = std::get_if<client::ItemsUpdated>(&event)) {
    if (!told->items.pool().starts_with("pool")) return;
    if (told->items.pool() == pool_name_) {
      apply_item_changes(items_.apply_update(told->items));
      return;
    }
    // Return the items that were assigned before the join was cancelled.
    for (const v1::OwnedItem& item : told->items.yours()) {
      const uint64_t operation =
          owner_.session_core().give_back(owner_.now(), told->items.pool(), item.item(), item.token());
      stale_item_returns_.insert(operation);
      owner_.note_pool_operation(operation, client::worker_name(told->items.pool(), worker_name_));
    }
  } else if (const auto* state = std::get_if<client::StateChanged>(&event)) {
    const bool is_over =
        state->state == client::SessionState::kExpired || state->state == client::SessionState::kClosed;
    if (is_over) apply_item_changes(items_.lose_all());
  } else if (const auto* lost = std::get_if<client::ClaimLost>(&event)) {
    if (is_worker_claim(lost->name)) membership_token_ = 0;
    // The worker keeps its items after losing its name, and may wait for the name to become free.
    if (is_worker_claim(lost->name) && !is_cooperative_ && random_.coin()) serve(pool_name_, worker_name_, true);
  } else if (const auto* ended = std::get_if<client::OperationEnded>(&event)) {
    stale_item_returns_.erase(ended->operation);
    if (const auto back = pending_returns_.find(ended->operation); back != pending_returns_.end()) {
      items_.end_return(back->second.first, back->second.second);
      pending_returns_.erase(back);
    }
    if (ended->operation != join_operation_) return;
    if (ended->outcome == Outcome::kDone && !ended->claims.empty()) membership_token_ = ended->claims.front().token;
    join_operation_ = 0;
  }
}

void PoolWorker::apply_item_changes(const std::vector<client::OwnedItems::Change>& changes) {
  for (const auto& [kind, item] : changes) {
    if (kind == client::OwnedItems::Change::Kind::kLost) {
      check_.note_work_stopped(pool_name_, item.name, item.token);
    } else if (kind == client::OwnedItems::Change::Kind::kAssigned) {
      check_.note_work_started(pool_name_, item.name, item.token, owner_.session_core().id(), *this);
      work_on_item(item);
    } else if (is_cooperative_ || !random_.chance(1, 20)) {
      owner_.schedule(random_.exponential(kMeanItemWorkTime),
                      [this, name = item.name, token = item.token] { give_back(name, token); });
    }
  }
}

// Writes to the resource repeatedly while the worker owns the item. The writes may arrive late.
void PoolWorker::work_on_item(const client::PoolItem& item) {
  if (items_.token_of(item.name) != item.token) return;
  if (is_safe()) {
    world_.scheduler().schedule(
        world_.now() + random_.exponential(kMeanWriteDelay),
        [&check = check_, pool = pool_name_, name = item.name, token = item.token,
         session = owner_.session_core().id()] { check.note_write(pool, name, token, session); });
  }
  owner_.schedule(random_.exponential(10 * kMeanItemWorkTime), [this, item] { work_on_item(item); });
}

void PoolWorker::give_back(const std::string& item, int64_t token, uint32_t keep_ms) {
  if (items_.token_of(item) != token) return;
  items_.begin_return(item, token);
  check_.note_work_stopped(pool_name_, item, token);
  v1::SessionRequest request;
  v1::GiveBack& back = *request.mutable_give_back();
  back.set_pool(pool_name_);
  back.set_item(item);
  back.set_token(token);
  back.set_keep_ms(keep_ms);
  const uint64_t operation = owner_.session_core().submit_queue_request(owner_.now(), std::move(request));
  pending_returns_[operation] = {item, token};
  owner_.note_pool_operation(operation, client::worker_name(pool_name_, worker_name_));
}

void PoolWorker::begin_liveness_phase() {
  is_cooperative_ = true;
  // Return the items whose requests the worker ignored earlier.
  const std::map<std::string, client::PoolItem> owned = items_.owned();
  for (const auto& [name, item] : owned) {
    if (items_.is_recalled(name)) give_back(name, item.token);
  }
}

}  // namespace conclave::sim
