#include "sim/node/lock_clients.h"

#include <functional>
#include <utility>

#include "etcd/rpc.pb.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration kMeanHoldTime = milliseconds(300);
constexpr Duration kMeanPause = milliseconds(300);
constexpr Duration kWatchRetryDelay = milliseconds(100);

}  // namespace

class LockClients::Client final : public WatchSink {
 public:
  explicit Client(LockClients& parent) : parent_(parent) {}

  void begin_after(Duration pause) {
    stage_ = Stage::kIdle;
    schedule_next_step(pause, [this] { start_attempt(); });
  }
  void begin_liveness_phase() {
    if (stage_ == Stage::kHolding)
      schedule_next_step(parent_.random_.exponential(kMeanHoldTime), [this] { release_claim(); });
    switch_server();
  }
  // Moves the client's watch, if it has one, to another server.
  void switch_server() {
    if (!is_watch_attached_) return;
    detach_watch();
    schedule_watch_attach(kWatchRetryDelay);
  }
  [[nodiscard]] bool is_idle() const { return stage_ == Stage::kIdle; }
  [[nodiscard]] bool is_watch_attached() const { return is_watch_attached_; }
  [[nodiscard]] size_t server() const { return server_; }
  [[nodiscard]] std::string describe() const {
    static constexpr std::string_view kStages[] = {"rests", "asks for a lease",    "claims", "looks at", "waits for",
                                                   "holds", "deletes its claim on"};
    return fmt::format("lease {} {} {}", lease_, kStages[static_cast<size_t>(stage_)], lock_name_);
  }

  void on_response(const keyspace::WatchResponse& response) override {
    etcdserverpb::WatchResponse decoded;
    if (!decoded.ParseFromString(response.body)) {
      parent_.check_.report_violation("a watch response cannot be parsed");
      return;
    }
    if (decoded.canceled() && decoded.compact_revision() == 0) {
      parent_.check_.report_violation(
          fmt::format("the client waiting for {} was canceled: {}", predecessor_key_, decoded.cancel_reason()));
    }
    if (decoded.canceled()) ++parent_.result_.counts["lock waits that met a compaction"];
    bool looks = decoded.canceled();
    for (const mvccpb::Event& event : decoded.events()) {
      // Ignore events after the awaited deletion, since the key may be created and deleted again.
      if (watch_fired_ || looks) break;
      if (event.kv().key() != predecessor_key_) {
        parent_.check_.report_violation(
            fmt::format("the client waiting for {} was told of {}", predecessor_key_, event.kv().key()));
      }
      if (event.type() != mvccpb::Event::DELETE) continue;
      parent_.lock_check_.note_deletion_seen(lease_, event.kv().mod_revision());
      looks = true;
    }
    if (!looks) return;
    watch_fired_ = true;
    // Defer the read, because this callback runs inside the server.
    schedule_next_step(Duration(), [this] { read_lock(); });
  }
  void on_watch_lost() override {
    is_watch_attached_ = false;
    if (stage_ == Stage::kWaiting) schedule_watch_attach(kWatchRetryDelay);
  }

 private:
  enum class Stage : uint8_t { kIdle, kGranting, kClaiming, kReadingLock, kWaiting, kHolding, kReleasing };
  using SendRequest = std::function<void(NodeServer&, NodeServer::Done)>;
  using ResponseCallback = std::function<void(const NodeResponse&)>;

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
  void send_request(Stage stage, SendRequest request_sender, const ResponseCallback& take) {
    stage_ = stage;
    const uint64_t number = ++step_generation_;
    const auto once = [this, number, take](const NodeResponse& answer) {
      if (step_generation_ != number) return;
      ++step_generation_;
      next_server_ = answer.outcome == NodeOutcome::kDone ? next_server_ : parent_.cluster_.pick_server(next_server_);
      take(answer);
    };
    NodeServer::Done done = parent_.cluster_.with_response_delay(once);
    // Usually stay with the same server, and switch after a failure.
    if (next_server_ == SIZE_MAX || random().chance(1, 4)) next_server_ = parent_.cluster_.pick_server();
    parent_.cluster_.call(next_server_, [request_sender = std::move(request_sender),
                                         done = std::move(done)](NodeServer& server) { request_sender(server, done); });
    parent_.world_.scheduler().schedule(now() + parent_.knobs_.operation_timeout, [once] { once(NodeResponse{}); });
  }
  // Retries `step` after a random backoff.
  void retry_later(std::function<void()> step) {
    schedule_next_step(random().between(milliseconds(50), Duration(milliseconds(300))), std::move(step));
  }

  void start_attempt() {
    if (parent_.in_liveness_phase_) return;
    lease_ = parent_.cluster_.next_lease();
    validity_ = {.ttl = seconds(2 + static_cast<int64_t>(random().below(4)))};
    renews_lease_ = true;
    send_request(
        Stage::kGranting,
        [lease = lease_, ttl = validity_.ttl](NodeServer& server, NodeServer::Done done) {
          server.grant(lease, ttl, std::move(done));
        },
        [this, sent = now()](const NodeResponse& answer) {
          if (answer.outcome != NodeOutcome::kDone || answer.error != keyspace::ErrorId::kNone) {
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
    begin_after(random().exponential(kMeanPause));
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
    auto done = parent_.cluster_.with_response_delay([this, lease = lease_, sent = now()](const NodeResponse& answer) {
      if (lease_ != lease || answer.outcome != NodeOutcome::kDone) return;
      if (answer.ttl_ms > 0) {
        extend_lease_validity(sent);
        return;
      }
      parent_.check_.note_reported_gone(lease_, now());
      on_lease_lost();
    });
    parent_.check_.note_requested(lease_, now(), validity_.ttl);
    parent_.cluster_.call(parent_.cluster_.pick_server(), [lease = lease_, done = std::move(done)](NodeServer& server) {
      server.keep_alive(lease, done);
    });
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
  void claim() {
    send_request(
        Stage::kClaiming,
        [prefix = LockCheck::prefix_of(lock_name_), key = claim_key_, value = parent_.cluster_.next_value(),
         lease = lease_](NodeServer& server, NodeServer::Done done) {
          server.claim(prefix, key, value, lease, std::move(done));
        },
        [this](const NodeResponse& answer) {
          if (answer.outcome != NodeOutcome::kDone) {
            retry_later([this] { claim(); });
          } else if (answer.error == keyspace::ErrorId::kLeaseNotFound) {
            on_lease_lost();
          } else if (answer.error != keyspace::ErrorId::kNone) {
            parent_.check_.report_violation(fmt::format("a claim was refused: {}", keyspace::error_text(answer.error)));
          } else {
            token_ = answer.lock.own_claim_revision;
            if (answer.lock.oldest == token_) {
              hold_lock(answer.revision);
            } else {
              read_lock();
            }
          }
        });
  }
  void read_lock() {
    detach_watch();
    parent_.lock_check_.note_wait_ended(lease_);
    send_request(
        Stage::kReadingLock,
        [prefix = LockCheck::prefix_of(lock_name_), key = claim_key_](NodeServer& server, NodeServer::Done done) {
          server.read_lock(prefix, key, std::move(done));
        },
        [this](const NodeResponse& answer) {
          if (answer.outcome != NodeOutcome::kDone) {
            retry_later([this] { read_lock(); });
          } else if (answer.lock.own_claim_revision == 0) {
            parent_.lock_check_.note_claim_missing(claim_key_, answer.revision);
            on_lease_lost();
          } else if (answer.lock.own_claim_revision != token_) {
            parent_.check_.report_violation(fmt::format("{} was created at {}, but is reported with create revision {}",
                                                        claim_key_, token_, answer.lock.own_claim_revision));
          } else if (answer.lock.oldest == token_) {
            hold_lock(answer.revision);
          } else {
            wait_for_predecessor(answer.lock.predecessor, answer.revision);
          }
        });
  }
  void wait_for_predecessor(const std::string& predecessor, int64_t revision) {
    stage_ = Stage::kWaiting;
    predecessor_key_ = predecessor;
    watch_from_revision_ = revision;
    ++parent_.result_.counts["lock waits"];
    parent_.lock_check_.note_waiting(lease_, predecessor_key_, watch_from_revision_);
    // Sometimes delay the watch, so that the deletion has already happened and is delivered from history.
    schedule_watch_attach(random().coin() ? Duration() : random().exponential(kWatchRetryDelay));
  }
  void schedule_watch_attach(Duration pause) {
    schedule_next_step(pause, [this] { attach_watch(); });
  }
  void attach_watch() {
    server_ = parent_.cluster_.pick_server();
    NodeServer* server = parent_.cluster_.server(server_);
    if (server == nullptr || server->replica() == nullptr || server->is_dead()) {
      schedule_watch_attach(kWatchRetryDelay);
      return;
    }
    is_watch_attached_ = true;
    watch_fired_ = false;
    server->watch_key(*this, predecessor_key_, watch_from_revision_);
  }
  void detach_watch() {
    if (!std::exchange(is_watch_attached_, false)) return;
    if (NodeServer* server = parent_.cluster_.server(server_)) server->unwatch(*this);
  }
  void hold_lock(int64_t revision) {
    if (!is_lease_valid()) {
      // The lease may have expired before the grant arrived.
      ++parent_.result_.counts["lock grants not trusted"];
      abandon_lease();
      return;
    }
    stage_ = Stage::kHolding;
    parent_.lock_check_.note_lock_held(lock_name_, lease_, token_, revision, now(), validity_);
    schedule_next_step(random().exponential(kMeanHoldTime), [this] { release_claim(); });
  }
  void release_claim() {
    const uint64_t way = random().below(8);
    if (way < 5) {
      release();
    } else if (way < 7) {
      parent_.lock_check_.note_released(lease_);
      parent_.cluster_.call(parent_.cluster_.pick_server(),
                            [lease = lease_](NodeServer& server) { server.revoke(lease, [](const NodeResponse&) {}); });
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
        [key = claim_key_](NodeServer& server, NodeServer::Done done) { server.erase(key, std::move(done)); },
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
  bool is_watch_attached_ = false;
  bool watch_fired_ = false;  // the watch has fired, and the lock is about to be reread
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
  for (const auto& client : clients_) client->begin_after(random_.exponential(kMeanPause));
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
