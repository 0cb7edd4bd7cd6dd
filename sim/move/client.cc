#include "sim/move/client.h"

#include <utility>
#include <variant>

#include <fmt/format.h>

#include "coordination/work/pool_records.h"
#include "etcd/rpc.pb.h"

namespace conclave::sim {

using std::chrono::milliseconds;

void MoveClient::step(Instant now, const std::array<Region*, 2>& regions) {
  if (session_ == nullptr || session_->state() >= client::SessionState::kExpired) begin_session(now, regions);
  Region* const region = regions.at(side_);
  link_.keep_connected(now, region, *session_, random_);
  link_.read_responses(now, *session_);
  session_->tick(now);
  for (const client::SessionEvent& event : session_->take_events()) handle(event);
  if (session_->is_safe(now)) {
    ask_for_work(now);
    work_on(now, own_, 300);
    work_on(now, neighbour_, 1000);
    work_on_items(now, region);
  }
  read_completions(regions);
  std::erase_if(uses_, [now](const auto& each) { return now >= each.second.until; });
  for (const auto& [key, use] : uses_) check_.note_use(use.resource, use.token);
  link_.send_requests(now, *session_);
  // Its operator restarts it at some time, perhaps with other endpoints. A consumer is not told that it is idle.
  if (random_.chance(1, is_refused_ ? 200 : 4000)) begin_session(now, regions);
}

void MoveClient::begin_session(Instant now, const std::array<Region*, 2>& regions) {
  if (session_ != nullptr) link_.disconnect(now, *session_);
  const keyspace::Namespace* const space = moving_namespace_in(regions[0]->newest_keyspace());
  const size_t open_side = space == nullptr || space->is_closed ? 1 : 0;
  side_ = random_.chance(1, 5) ? 1 - open_side : open_side;
  client::SessionCoreOptions options{.id = static_cast<int64_t>(random_.next() >> 1U | 1U)};
  options.secret = fmt::format("{:016x}", random_.next());
  options.ttl = milliseconds(random_.between(uint64_t{1500}, uint64_t{3000}));
  options.jeopardy_max = milliseconds(100);
  session_ = std::make_unique<client::SessionCore>(std::move(options), now);
  if (random_.chance(1, 4)) (void)session_->join(now, "pay/group", fmt::format("m{}", random_.next()), "", false);
  is_refused_ = false;
  own_ = {};
  neighbour_ = {};
  items_ = {};
}

void MoveClient::handle(const client::SessionEvent& event) {
  if (const auto* updated = std::get_if<client::ItemsUpdated>(&event)) (void)items_.apply_update(updated->items);
  if (std::holds_alternative<client::ReleaseWanted>(event)) ++counts_["holders asked to give back"];
  const auto* const ended = std::get_if<client::OperationEnded>(&event);
  if (ended == nullptr) return;
  is_refused_ = is_refused_ || ended->reason == "NAMESPACE_CLOSED";
  for (Claim* const claim : {&own_, &neighbour_}) {
    if (ended->operation != claim->request) continue;
    if (ended->outcome != client::Outcome::kDone) {
      claim->request.reset();
    } else if (claim == &neighbour_ || job_ == Job::kLock || job_ == Job::kElection) {
      claim->held = ended->claims.front();
    }
  }
}

void MoveClient::ask_for_work(Instant now) {
  const auto acquire = [&](Claim& claim, std::string name) {
    claim.delay = random_.coin() ? Duration() : milliseconds(1500);
    claim.request = session_->acquire(now, {.names = {std::move(name)}, .lock_delay = claim.delay});
  };
  if (side_ == 0 && !neighbour_.request && random_.chance(1, 100))
    acquire(neighbour_, fmt::format("{}/lock/{}", kStayingNamespace, random_.below(3)));
  if (own_.request || !random_.chance(1, 20)) return;
  v1::SessionRequest request;
  switch (job_) {
    case Job::kLock:
      return acquire(own_, kMovingClaims.at(random_.below(2)));
    case Job::kElection:
      own_.request = session_->campaign(now, kMovingClaims.back(), "candidate", 0);
      return;
    case Job::kPool:
      request.mutable_serve()->set_pool(kMovingPool);
      request.mutable_serve()->set_worker(fmt::format("worker{:x}", session_->id()));
      own_.request = session_->serve(now, request.serve());
      return;
    case Job::kQueue:
      request.mutable_consume()->add_queues(kMovingQueue);
      request.mutable_consume()->set_capacity(2);
      own_.request = session_->submit_queue_request(now, std::move(request));
      return;
  }
}

void MoveClient::use(const std::string& resource, int64_t token, Duration delay) {
  uses_[fmt::format("{} {}", resource, token)] = {
      .resource = resource, .token = token, .until = session_->safe_until() + delay};
}

void MoveClient::work_on(Instant now, Claim& claim, uint64_t mean_steps) {
  if (!claim.held) return;
  const client::HeldClaim held = *claim.held;
  if (session_->holds(held.name, held.token)) use(held.name, held.token, claim.delay);
  if (!random_.chance(1, mean_steps)) return;
  uses_.erase(fmt::format("{} {}", held.name, held.token));
  claim = {};
  (void)(held.name == kMovingClaims.back() ? session_->resign(now, held.name, held.token)
                                           : session_->release(now, held.name, held.token));
}

void MoveClient::work_on_items(Instant now, Region* region) {
  for (const auto& [name, item] : std::map(items_.owned())) {
    std::string resource = coordination::item_key(job_ == Job::kPool ? kMovingPool : kMovingQueue, name);
    // A put after a cancel makes another task, which may start before the cancelled one's worker has heard of it.
    if (job_ != Job::kPool) resource += " " + item.value.substr(0, item.value.find(' '));
    use(resource, item.token, job_ == Job::kPool ? kPoolDelay : Duration());
    if (job_ == Job::kPool ? !items_.is_recalled(name) : !random_.chance(1, 60)) continue;
    uses_.erase(fmt::format("{} {}", resource, item.token));
    items_.begin_return(name, item.token);
    if (job_ == Job::kPool) {
      (void)session_->give_back(now, kMovingPool, name, item.token);
    } else {
      end_task(now, region, item);
    }
  }
}

void MoveClient::end_task(Instant now, Region* region, const client::PoolItem& item) {
  const std::string& task = item.name;
  const int64_t token = item.token;
  v1::SessionRequest request;
  if (random_.coin()) {
    request.mutable_failed()->set_queue(kMovingQueue);
    request.mutable_failed()->set_task(task);
    request.mutable_failed()->set_token(token);
    request.mutable_failed()->set_error(kOwnFailure);
    request.mutable_failed()->set_retry_after_ms(50);
    (void)session_->submit_queue_request(now, std::move(request));
    return;
  }
  check_.note_task_done(task);
  const std::string claim = coordination::ownership_key(kMovingQueue, task);
  const std::optional<size_t> server = region == nullptr ? std::nullopt : link_.server();
  // Only a server that knows the claim has to accept what it guards.
  const keyspace::Version* const known = server ? region->keyspace(*server).store().live_version(claim) : nullptr;
  if (!server || known == nullptr || known->create != token || random_.coin()) {
    const auto fill = [&](auto& done) {
      done.set_task(task);
      done.set_token(token);
      done.set_result(item.value);
    };
    if (random_.coin()) {
      request.mutable_done()->set_queue(kMovingQueue);
      fill(*request.mutable_done());
    } else {
      request.mutable_done_many()->set_queue(kMovingQueue);
      fill(*request.mutable_done_many()->add_tasks());
    }
    (void)session_->submit_queue_request(now, std::move(request));
    return;
  }
  etcdserverpb::TxnRequest txn;
  etcdserverpb::Compare& guard = *txn.add_compare();
  guard.set_key(claim);
  guard.set_target(etcdserverpb::Compare::CREATE);
  guard.set_create_revision(token);
  etcdserverpb::Compare& is_same = *txn.add_compare();
  is_same.set_key(coordination::item_key(kMovingQueue, task));
  is_same.set_target(etcdserverpb::Compare::MOD);
  is_same.set_result(etcdserverpb::Compare::LESS);
  is_same.set_mod_revision(token);
  check_.note_transaction(item.value);
  txn.add_success()->mutable_request_delete_range()->set_key(coordination::item_key(kMovingQueue, task));
  const std::string result_key = fmt::format("pay/result/{}-{}", task, token);
  etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(result_key);
  put.set_value(result_key);
  if (moving_namespace_in(region->keyspace(*server))->move.is_draining()) ++counts_["tasks completed while draining"];
  completions_.push_back({.call = region->call(*server, "/etcdserverpb.KV/Txn", txn.SerializeAsString()),
                          .side = side_,
                          .claim = claim,
                          .token = token,
                          .result_key = result_key});
}

// A write that a step has overtaken is checked again, and may rightly be refused if its claim has expired by then.
void MoveClient::read_completions(const std::array<Region*, 2>& regions) {
  std::erase_if(completions_, [&](const Completion& completion) {
    const RegionCall& call = *completion.call;
    etcdserverpb::TxnResponse response;
    if (call.status && call.status->code == net::grpc_code::kPermissionDenied) {
      Region* const region = regions.at(completion.side);
      const keyspace::Version* const claim =
          region == nullptr ? nullptr : region->newest_keyspace().store().live_version(completion.claim);
      if (claim != nullptr && claim->create == completion.token)
        check_.violate(fmt::format("{} was refused while its task was held", completion.result_key));
    } else if (!call.responses.empty() && response.ParseFromString(call.responses.front()) && response.succeeded()) {
      check_.note_key(completion.result_key, false);
    }
    return call.has_ended();
  });
}

}  // namespace conclave::sim
