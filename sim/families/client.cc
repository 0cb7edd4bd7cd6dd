#include "sim/families/client.h"

#include <array>
#include <chrono>
#include <variant>

#include <fmt/format.h>

#include "coordination/work/pool_records.h"
#include "etcd/rpc.pb.h"

namespace conclave::sim {

void FamilyClient::step(Instant now, Region* region, bool is_active) {
  // A restart also ends what a lost call has left running.
  if (session_ == nullptr || session_->state() >= client::SessionState::kExpired || random_.chance(1, 2500))
    begin_session(now);
  link_.keep_connected(now, region, *session_, random_);
  link_.read_responses(now, *session_);
  session_->tick(now);
  for (const client::SessionEvent& event : session_->take_events()) handle(now, event);
  if (region != nullptr && session_->is_safe(now)) {
    if (!consuming_ && random_.chance(1, 20)) {
      v1::SessionRequest request;
      request.mutable_consume()->add_queues(queue_);
      request.mutable_consume()->set_capacity(3);
      consuming_ = session_->submit_queue_request(now, std::move(request));
    }
    if (is_active && random_.chance(1, 500)) enqueue_children(now);
    for (const auto& [name, task] : std::map(tasks_.owned())) {
      if (!name.contains(':')) {
        work_on_parent(now, *region, task);
      } else if (random_.chance(1, 50)) {
        work_on_child(now, *region, task, is_active);
      }
    }
  }
  link_.send_requests(now, *session_);
}

void FamilyClient::begin_session(Instant now) {
  if (session_ != nullptr) link_.disconnect(now, *session_);
  client::SessionCoreOptions options{.id = static_cast<int64_t>(random_.next() >> 1U | 1U)};
  options.secret = fmt::format("{:016x}", random_.next());
  options.ttl = std::chrono::seconds(2);
  options.jeopardy_max = std::chrono::milliseconds(100);
  session_ = std::make_unique<client::SessionCore>(std::move(options), now);
  consuming_.reset();
  tasks_ = {};
  families_without_parent_.clear();
  readings_.clear();
}

void FamilyClient::handle(Instant now, const client::SessionEvent& event) {
  if (const auto* updated = std::get_if<client::ItemsUpdated>(&event)) (void)tasks_.apply_update(updated->items);
  const auto* const ended = std::get_if<client::OperationEnded>(&event);
  if (ended == nullptr) return;
  const bool is_done = ended->outcome == client::Outcome::kDone;
  if (ended->operation == consuming_ && !is_done) consuming_.reset();
  if (const auto family = families_without_parent_.extract(ended->operation); family && is_done) {
    v1::SessionRequest request;
    add_parent(family.mapped(), *request.mutable_enqueue_after());
    (void)session_->submit_queue_request(now, std::move(request));
  }
}

// ---- As a producer ----

void FamilyClient::enqueue_children(Instant now) {
  using enum Family::Fate;
  constexpr std::array kFates{kCalm, kGrowing, kBrief, kDying, kDying, kCancelled, kPurged};
  const Family::Fate fate = kFates.at(random_.below(kFates.size()));
  const Family family{.name = fmt::format("{}{:016x}", static_cast<char>(fate), random_.next()),
                      .children = static_cast<uint32_t>(2 + random_.below(4)),
                      .runs_after_failures = random_.chance(1, 3)};
  v1::SessionRequest request;
  v1::EnqueueMany& enqueue = *request.mutable_enqueue_after();
  enqueue.set_queue(check_.queue_of_children(fate));
  for (uint32_t index = 0; index < family.children; ++index) {
    v1::NewTask& child = *enqueue.add_tasks();
    child.set_task(fmt::format("{}:{}", family.name, index));
    if (index + 1 == family.children && fate != kCalm)
      child.set_delay_ms(random_.below(fate == kBrief ? 15'000 : 3000));
  }
  // A parent that came later could rightly find the first results expired.
  if (fate == kBrief) add_parent(family, enqueue);
  const client::OperationId operation = session_->submit_queue_request(now, std::move(request));
  if (fate != kBrief) families_without_parent_.emplace(operation, family);
}

void FamilyClient::add_parent(const Family& family, v1::EnqueueMany& enqueue) const {
  enqueue.set_queue(check_.queue_of_parent(family.fate()));
  v1::NewTask& parent = *enqueue.add_tasks();
  parent.set_task(family.name);
  parent.set_payload(family.parents_value());
  parent.mutable_after()->set_runs_after_failures(family.runs_after_failures);
  v1::Awaited& awaited = *parent.mutable_after()->add_awaited();
  awaited.set_name(coordination::item_key(check_.queue_of_children(family.fate()), family.name + ':'));
  awaited.set_count(family.children);
}

// ---- As a worker ----

void FamilyClient::work_on_child(Instant now, Region& region, const client::PoolItem& task, bool is_active) {
  const std::string owner = coordination::ownership_key(queue_, task.name);
  const Family::Fate fate = Family::fate_of(task.name);
  if (is_active && random_.chance(1, 5)) return end_task(now, task, false, fate == Family::Fate::kDying);
  if (fate == Family::Fate::kGrowing && task.name.ends_with(":1")) {
    v1::SessionRequest request;
    v1::EnqueueMany& enqueue = *request.mutable_enqueue_many();
    enqueue.set_queue(queue_);
    enqueue.add_tasks()->set_task(task.name + ":more");
    enqueue.add_guards()->set_key(owner);
    enqueue.mutable_guards(0)->set_create_revision(task.token);
    (void)session_->submit_queue_request(now, std::move(request));
  }
  if (!task.name.ends_with(":0") || random_.coin()) return end_task(now, task, true);
  check_.note_deletion(task.name, LeaseId(session_->id()));
  etcdserverpb::TxnRequest txn;
  etcdserverpb::Compare& guard = *txn.add_compare();
  guard.set_key(owner);
  guard.set_target(etcdserverpb::Compare::CREATE);
  guard.set_create_revision(task.token);
  txn.add_success()->mutable_request_delete_range()->set_key(coordination::item_key(queue_, task.name));
  (void)region.call(random_.below(Region::kVoters), "/etcdserverpb.KV/Txn", txn.SerializeAsString());
}

void FamilyClient::work_on_parent(Instant now, Region& region, const client::PoolItem& task) {
  std::shared_ptr<RegionCall>& reading = readings_[{task.name, task.token}];
  if (reading == nullptr && random_.chance(1, 20)) {
    v1::ListOutcomes request;
    request.set_queue(queue_);
    request.set_task(task.name);
    reading = region.call(random_.below(Region::kVoters), "/conclave.v1.Queues/Outcomes", request.SerializeAsString());
  }
  if (reading == nullptr || !reading->has_ended()) return;
  v1::OutcomeList list;
  const bool has_read = !reading->responses.empty() && list.ParseFromString(reading->responses.front());
  if (has_read) check_.check_outcomes(Family::of_parent(task.value), list);
  end_task(now, task, has_read);
}

void FamilyClient::end_task(Instant now, const client::PoolItem& task, bool is_done, bool is_final) {
  v1::SessionRequest request;
  const auto fill = [&](auto& report) {
    report.set_queue(queue_);
    report.set_task(task.name);
    report.set_token(task.token);
  };
  if (is_done) {
    fill(*request.mutable_done());
    request.mutable_done()->set_result(task.name);
  } else {
    fill(*request.mutable_failed());
    request.mutable_failed()->set_do_not_retry(is_final);
  }
  tasks_.begin_return(task.name, task.token);
  (void)session_->submit_queue_request(now, std::move(request));
}

}  // namespace conclave::sim
