#include "sim/node/lock_clients.h"

#include <functional>
#include <utility>

#include "etcd/rpc.pb.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration kMeanLockHoldTime = milliseconds(300);
constexpr Duration kMeanLockPause = milliseconds(300);
constexpr Duration kLockWatchRetryDelay = milliseconds(100);

// Returns a read of the claims on a lock, sorted by age.
etcdserverpb::RangeRequest claims_of(const std::string& lock, etcdserverpb::RangeRequest::SortOrder order,
                                     int64_t limit) {
  etcdserverpb::RangeRequest range;
  range.set_key(LockCheck::prefix_of(lock));
  range.set_range_end(range.key());
  ++range.mutable_range_end()->back();
  range.set_limit(limit);
  range.set_sort_order(order);
  range.set_sort_target(etcdserverpb::RangeRequest::CREATE);
  return range;
}

}  // namespace

class LockClients::Client {
 public:
  explicit Client(LockClients& parent) : parent_(parent) {}

  void begin_after(Duration pause) {
    stage_ = Stage::kIdle;
    schedule_next_step(pause, [this] { start_attempt(); });
  }
  void begin_liveness_phase() {
    if (stage_ == Stage::kHolding)
      schedule_next_step(parent_.random_.exponential(kMeanLockHoldTime), [this] { release_claim(); });
    switch_server();
  }
  // Moves the client's watch, if it has one, to another server.
  void switch_server() {
    if (!is_watch_attached()) return;
    detach_watch();
    schedule_watch_attach(kLockWatchRetryDelay);
  }
  [[nodiscard]] bool is_idle() const { return stage_ == Stage::kIdle; }
  [[nodiscard]] bool is_watch_attached() const { return watch_ != 0; }
  [[nodiscard]] size_t server() const { return server_; }
  [[nodiscard]] std::string describe() const {
    static constexpr std::string_view kStages[] = {"rests", "asks for a lease",    "claims", "looks at", "waits for",
                                                   "holds", "deletes its claim on"};
    return fmt::format("lease {} {} {}", lease_, kStages[static_cast<size_t>(stage_)], lock_name_);
  }

  void on_response(const etcdserverpb::WatchResponse& decoded) {
    if (decoded.canceled() && decoded.compact_revision() == 0) {
      parent_.check_.report_violation(
          fmt::format("the client waiting for {} was canceled: {}", predecessor_key_, decoded.cancel_reason()));
    }
    if (decoded.canceled()) ++parent_.result_.counts["lock waits that met a compaction"];
    bool looks = decoded.canceled();
    for (const mvccpb::Event& event : decoded.events()) {
      // Ignore events after the awaited deletion, since the key may be created and deleted again.
      if (looks) break;
      if (event.kv().key() != predecessor_key_) {
        parent_.check_.report_violation(
            fmt::format("the client waiting for {} was told of {}", predecessor_key_, event.kv().key()));
      }
      if (event.type() != mvccpb::Event::DELETE) continue;
      parent_.lock_check_.note_deletion_seen(lease_, event.kv().mod_revision());
      looks = true;
    }
    if (looks) read_lock();
  }

 private:
  enum class Stage : uint8_t { kIdle, kGranting, kClaiming, kReadingLock, kWaiting, kHolding, kReleasing };
  using Done = NodeCluster::Done;
  using SendRequest = std::function<void(size_t node, Done)>;

  [[nodiscard]] Instant now() const { return parent_.world_.now(); }
  [[nodiscard]] Random& random() { return parent_.random_; }
  // These clients have perfect clocks, so no margin is needed.
  [[nodiscard]] bool is_lease_valid() const { return now() < validity_.sent + validity_.ttl; }

  // Schedules the client's next step and cancels any step scheduled before.
  void schedule_next_step(Duration pause, std::function<void()> step) {
    parent_.world_.scheduler().schedule(now() + pause, [this, number = ++step_generation_, step = std::move(step)] {
      if (step_generation_ == number) step();
    });
  }
  // Sends a request to a server and passes the response to the callback. A timeout gives an unknown outcome.
  void send_request(Stage stage, const SendRequest& request_sender, const Done& take) {
    stage_ = stage;
    const uint64_t number = ++step_generation_;
    const auto once = [this, number, take](const NodeResponse& answer) {
      if (step_generation_ != number) return;
      ++step_generation_;
      next_server_ = answer.outcome == NodeOutcome::kDone ? next_server_ : parent_.cluster_.pick_server(next_server_);
      take(answer);
    };
    // Usually stay with the same server, and switch after a failure.
    if (next_server_ == SIZE_MAX || random().chance(1, 4)) next_server_ = parent_.cluster_.pick_server();
    request_sender(next_server_, once);
    parent_.world_.scheduler().schedule(now() + parent_.knobs_.operation_timeout, [once] { once(NodeResponse{}); });
  }
  // Retries `step` after a random backoff.
  void retry_later(std::function<void()> step) {
    schedule_next_step(random().between(milliseconds(50), Duration(milliseconds(300))), std::move(step));
  }

  void start_attempt() {
    if (parent_.in_liveness_phase_) return;
    lease_ = parent_.cluster_.next_lease();
    const seconds requested(2 + static_cast<int64_t>(random().below(4)));
    validity_ = {.ttl = parent_.cluster_.granted_ttl(requested)};
    renews_lease_ = true;
    send_request(
        Stage::kGranting,
        [&](size_t node, Done done) { parent_.cluster_.grant(node, lease_, requested, std::move(done)); },
        [this, sent = now()](const NodeResponse& answer) {
          if (!answer.is_ok()) {
            abandon_lease();
            return;
          }
          parent_.check_.note_requested(lease_, now(), validity_.ttl);
          extend_lease_validity(sent);
          schedule_renewal();
          choose_lock();
        });
  }
  // Abandons the lease and lets it expire.
  void abandon_lease() {
    detach_watch();
    parent_.lock_check_.note_released(lease_);
    parent_.lock_check_.note_wait_ended(lease_);
    lease_ = LeaseId();
    begin_after(random().exponential(kMeanLockPause));
  }
  // Handles a response that says that the client's lease or claim is gone.
  void on_lease_lost() {
    const bool held = stage_ == Stage::kHolding || stage_ == Stage::kReleasing;
    ++parent_.result_.counts[held ? "lock holders whose lease ended" : "lock waiters whose lease ended"];
    abandon_lease();
  }

  // --- Lease renewal

  void extend_lease_validity(Instant sent) {
    parent_.check_.note_lease_acknowledged(lease_, sent, validity_.ttl);
    validity_.sent = std::max(validity_.sent, sent);
    parent_.lock_check_.note_renewed(lease_, now(), validity_);
  }
  void schedule_renewal() {
    parent_.world_.scheduler().schedule(now() + validity_.ttl / 3, [this, lease = lease_] {
      if (lease_ != lease) return;
      renew();
      schedule_renewal();
    });
  }
  void renew() {
    if (!renews_lease_) {
      // A waiter that stopped renewing eventually rereads the lock and finds its claim gone.
      if (stage_ == Stage::kWaiting && now() >= validity_.sent + 2 * validity_.ttl)
        schedule_next_step(Duration(), [this] { read_lock(); });
      return;
    }
    const auto done = [this, lease = lease_, sent = now()](const NodeResponse& answer) {
      if (lease_ != lease || !answer.is_ok()) return;
      if (parse_answer<etcdserverpb::LeaseKeepAliveResponse>(answer.message).ttl() > 0) {
        extend_lease_validity(sent);
        return;
      }
      parent_.check_.note_reported_gone(lease_, now());
      on_lease_lost();
    };
    parent_.check_.note_requested(lease_, now(), validity_.ttl);
    parent_.cluster_.keep_alive(parent_.cluster_.pick_server(), lease_, done);
  }

  // --- etcd's lock recipe

  void choose_lock() {
    lock_name_ = fmt::format("lock{}", random().below(parent_.knobs_.locks));
    // Elections use the same recipe as locks, so sometimes compete in an election instead.
    if (parent_.knobs_.elections > 0 && random().chance(1, 4)) {
      lock_name_ = fmt::format("election{}", random().below(parent_.knobs_.elections));
    }
    claim_key_ = LockCheck::key_of(lock_name_, lease_);
    token_ = 0;
    if (random().chance(1, 16)) renews_lease_ = false;
    claim();
  }
  // Creates the claim unless it exists, and reads the oldest claim, in one transaction as clientv3/concurrency does.
  void claim() {
    etcdserverpb::TxnRequest request;
    etcdserverpb::Compare& compare = *request.add_compare();
    compare.set_target(etcdserverpb::Compare::CREATE);
    compare.set_key(claim_key_);
    compare.set_create_revision(0);
    etcdserverpb::PutRequest& put = *request.add_success()->mutable_request_put();
    put.set_key(claim_key_);
    put.set_value(parent_.cluster_.next_value());
    put.set_lease(lease_.value());
    request.add_failure()->mutable_request_range()->set_key(claim_key_);
    const etcdserverpb::RangeRequest oldest = claims_of(lock_name_, etcdserverpb::RangeRequest::ASCEND, 1);
    *request.add_success()->mutable_request_range() = oldest;
    *request.add_failure()->mutable_request_range() = oldest;
    send_request(
        Stage::kClaiming,
        [&](size_t node, Done done) { parent_.cluster_.call(node, "/etcdserverpb.KV/Txn", request, std::move(done)); },
        [this](const NodeResponse& answer) {
          if (answer.outcome != NodeOutcome::kDone) {
            retry_later([this] { claim(); });
          } else if (answer.error == keyspace::ErrorId::kLeaseNotFound) {
            on_lease_lost();
          } else if (answer.error != keyspace::ErrorId::kNone) {
            parent_.check_.report_violation(fmt::format("a claim was refused: {}", keyspace::error_text(answer.error)));
          } else {
            on_claimed(parse_answer<etcdserverpb::TxnResponse>(answer.message));
          }
        });
  }
  void on_claimed(const etcdserverpb::TxnResponse& response) {
    ASSERT_CMP(response.responses_size(), ==, 2);
    const auto& own = response.responses(0).response_range().kvs();
    const auto& oldest = response.responses(1).response_range().kvs();
    if (oldest.size() != 1 || (!response.succeeded() && own.size() != 1)) {
      parent_.check_.report_violation("the answer to a claim names no claims");
      return;
    }
    token_ = response.succeeded() ? response.header().revision() : own[0].create_revision();
    if (oldest[0].create_revision() == token_) {
      hold_lock(response.header().revision());
    } else {
      read_lock();
    }
  }
  // Reads the client's own claim and the one before it, in one linearizable read.
  void read_lock() {
    detach_watch();
    parent_.lock_check_.note_wait_ended(lease_);
    etcdserverpb::RangeRequest request = claims_of(lock_name_, etcdserverpb::RangeRequest::DESCEND, 2);
    request.set_max_create_revision(token_);
    send_request(
        Stage::kReadingLock,
        [&](size_t node, Done done) {
          parent_.cluster_.call(node, "/etcdserverpb.KV/Range", request, std::move(done));
        },
        [this](const NodeResponse& answer) {
          if (answer.outcome != NodeOutcome::kDone) {
            retry_later([this] { read_lock(); });
          } else if (!answer.is_ok()) {
            parent_.check_.report_violation(
                fmt::format("reading a lock failed: {}", keyspace::error_text(answer.error)));
          } else {
            on_lock_read(parse_answer<etcdserverpb::RangeResponse>(answer.message));
          }
        });
  }
  void on_lock_read(const etcdserverpb::RangeResponse& response) {
    const auto& claims = response.kvs();
    const int64_t revision = response.header().revision();
    if (claims.empty() || claims[0].key() != claim_key_) {
      parent_.lock_check_.note_claim_missing(claim_key_, revision);
      on_lease_lost();
    } else if (claims[0].create_revision() != token_) {
      parent_.check_.report_violation(fmt::format("{} was created at {}, but is reported with create revision {}",
                                                  claim_key_, token_, claims[0].create_revision()));
    } else if (claims.size() == 1) {
      hold_lock(revision);
    } else {
      wait_for_predecessor(claims[1].key(), revision);
    }
  }
  void wait_for_predecessor(const std::string& predecessor, int64_t revision) {
    stage_ = Stage::kWaiting;
    predecessor_key_ = predecessor;
    watch_from_revision_ = revision;
    ++parent_.result_.counts["lock waits"];
    parent_.lock_check_.note_waiting(lease_, predecessor_key_, watch_from_revision_);
    // Sometimes delay the watch, so that the deletion has already happened and is delivered from history.
    schedule_watch_attach(random().coin() ? Duration() : random().exponential(kLockWatchRetryDelay));
  }
  void schedule_watch_attach(Duration pause) {
    schedule_next_step(pause, [this] { attach_watch(); });
  }
  void attach_watch() {
    server_ = parent_.cluster_.pick_server();
    etcdserverpb::WatchRequest request;
    request.mutable_create_request()->set_key(predecessor_key_);
    request.mutable_create_request()->set_start_revision(watch_from_revision_);
    watch_ = parent_.cluster_.open_stream(
        server_, "/etcdserverpb.Watch/Watch", request,
        [this](const std::string& message) { on_response(parse_answer<etcdserverpb::WatchResponse>(message)); },
        [this] { switch_server(); });
  }
  void detach_watch() { parent_.cluster_.cancel(std::exchange(watch_, 0)); }
  void hold_lock(int64_t revision) {
    if (!is_lease_valid()) {
      // The lease may have expired before the grant arrived.
      ++parent_.result_.counts["lock grants not trusted"];
      abandon_lease();
      return;
    }
    stage_ = Stage::kHolding;
    parent_.lock_check_.note_lock_held(lock_name_, lease_, token_, revision, now(), validity_);
    schedule_next_step(random().exponential(kMeanLockHoldTime), [this] { release_claim(); });
  }
  void release_claim() {
    const uint64_t way = random().below(8);
    if (way < 5) {
      release();
    } else if (way < 7) {
      parent_.lock_check_.note_released(lease_);
      parent_.cluster_.revoke(parent_.cluster_.pick_server(), lease_);
      abandon_lease();
    } else {
      // Stop renewing and hold the lock until the lease runs out.
      renews_lease_ = false;
      hold_until_expiry();
    }
  }
  void hold_until_expiry() {
    const Instant until = validity_.sent + validity_.ttl;
    if (now() >= until) {
      abandon_lease();
    } else {
      schedule_next_step(until - now(), [this] { hold_until_expiry(); });
    }
  }
  void release() {
    parent_.lock_check_.note_released(lease_);
    send_request(
        Stage::kReleasing,
        [this](size_t node, Done done) { parent_.cluster_.erase(node, claim_key_, std::move(done)); },
        [this](const NodeResponse& answer) {
          // Reuse the lease only if the deletion is confirmed. Otherwise a late deletion could remove the new claim.
          if (answer.outcome == NodeOutcome::kDone && renews_lease_ && !parent_.in_liveness_phase_ && random().coin()) {
            choose_lock();
          } else {
            abandon_lease();
          }
        });
  }

  LockClients& parent_;
  Stage stage_ = Stage::kIdle;
  uint64_t step_generation_ = 0;
  LeaseId lease_;
  LockCheck::LeaseValidity validity_;
  bool renews_lease_ = true;
  std::string lock_name_;
  std::string claim_key_;
  int64_t token_ = 0;
  std::string predecessor_key_;
  int64_t watch_from_revision_ = 0;
  NodeCluster::CallId watch_ = 0;
  size_t next_server_ = SIZE_MAX;
  size_t server_ = 0;
};

LockClients::LockClients(World& world, NodeCluster& cluster, NodeCheck& check, const NodeKnobs& knobs,
                         RunResult& result)
    : world_(world),
      cluster_(cluster),
      check_(check),
      knobs_(knobs),
      result_(result),
      lock_check_(check, {.unbounded_clock_drift = world.parameters().enabled[FaultKind::kDriftBeyondBound]}),
      random_(world.decisions().generator("node.locks")) {
  for (uint64_t i = 0; i < knobs.lock_clients; ++i) clients_.push_back(std::make_unique<Client>(*this));
}

LockClients::~LockClients() = default;

void LockClients::start() {
  for (const auto& client : clients_) client->begin_after(random_.exponential(kMeanLockPause));
}

void LockClients::begin_liveness_phase() {
  in_liveness_phase_ = true;
  for (const auto& client : clients_) client->begin_liveness_phase();
}

void LockClients::reconnect_stranded_clients() {
  for (const auto& client : clients_) {
    if (client->is_watch_attached() && !cluster_.is_caught_up(client->server())) client->switch_server();
  }
}

std::string LockClients::describe_pending_work() const {
  for (const auto& client : clients_) {
    if (client->is_idle()) continue;
    const std::string vain = lock_check_.describe_stuck_waiter();
    return vain.empty() ? client->describe() : vain;
  }
  return {};
}

void LockClients::count(RunResult& result) const {
  result.counts["locks held"] = lock_check_.held();
  result.counts["locks handed over by expiry"] = lock_check_.grants_after_expiry();
}

}  // namespace conclave::sim
