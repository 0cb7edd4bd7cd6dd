// The state that all calls share: the replica, pending requests, jobs, timers and access control. It owns no call, so
// each call must unregister itself before it ends.
//
// Everything runs on the event loop's thread. In each turn, requests arrive first, then the replica's flush() delivers
// results, and then turn_end() runs.
#pragma once

#include <algorithm>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "api/admission/alarms.h"
#include "api/call/jobs.h"
#include "api/call/listeners.h"
#include "api/call/replica_requests.h"
#include "api/call/role_tracker.h"
#include "api/call/stream_pump.h"
#include "api/call/timers.h"
#include "api/common/limits.h"
#include "api/common/metrics.h"
#include "api/common/options.h"
#include "api/gate/audit.h"
#include "api/gate/connection_rights.h"
#include "api/gate/gate.h"
#include "base/random.h"
#include "coordination/inspection/ages.h"
#include "env/clock.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/keyspace.h"
#include "net/grpc/grpc.h"
#include "node/common/replica_types.h"

namespace conclave::api {

class Logins;
class TokenKeys;

// Within this time after an interruption, the missed entries have arrived or the server knows that it lags.
inline constexpr Duration kCatchUpTime = std::chrono::seconds(1);

class Context {
 public:
  Context(ServiceOptions options, node::Replica& replica, env::Clock& clock);
  Context(const Context&) = delete;
  Context& operator=(const Context&) = delete;
  ~Context();

  [[nodiscard]] const ServiceOptions& options() const { return options_; }
  [[nodiscard]] Instant now() { return clock_.now(); }
  [[nodiscard]] int64_t wall_milliseconds() { return clock_.wall_milliseconds(); }
  [[nodiscard]] const node::Replica& replica() const { return replica_; }
  [[nodiscard]] node::Replica& mutable_replica() { return replica_; }
  [[nodiscard]] keyspace::Keyspace& keyspace();
  [[nodiscard]] ReplicaRequests& requests() { return requests_; }
  [[nodiscard]] RoleTracker& role() { return role_tracker_; }
  [[nodiscard]] const RoleTracker& role() const { return role_tracker_; }
  // Returns when this server will have been without a leader for longer than an election takes, or kNever.
  [[nodiscard]] Instant cut_off_at() const;
  // Returns whether this server cannot learn what the cluster does, because that time has come or it is stalled.
  [[nodiscard]] bool is_cut_off() { return cut_off_at() <= now() || is_stalled(); }
  [[nodiscard]] bool is_stalled();
  [[nodiscard]] Listeners<StallListener>& stall_listeners() { return stall_listeners_; }
  // Returns whether this server has peers and stood still until a moment ago, so that it may not know yet that it lags.
  [[nodiscard]] bool was_just_paused(Instant now) const { return now < paused_until_ || ends_pause(now); }
  // As in etcd, a learner serves only a few kinds of requests.
  [[nodiscard]] bool is_learner() const;
  [[nodiscard]] Metrics& metrics() { return metrics_; }
  [[nodiscard]] StreamPump& streams() { return stream_pump_; }
  [[nodiscard]] coordination::Ages& ages() { return ages_; }
  [[nodiscard]] Alarms& alarms() { return alarms_; }
  [[nodiscard]] Accounts& accounts() { return accounts_; }

  // ---- Access control ----
  [[nodiscard]] Gate& gate() { return gate_; }
  [[nodiscard]] Logins& logins() { return *logins_; }
  [[nodiscard]] TokenKeys& token_keys() { return *token_keys_; }
  [[nodiscard]] Audit& audit() { return audit_; }
  [[nodiscard]] Listeners<RulesListener>& rules_listeners() { return rules_listeners_; }
  [[nodiscard]] MissingAccessControl& missing_access_control() { return missing_access_control_; }
  [[nodiscard]] size_t& held_request_bytes() { return held_request_bytes_; }
  // Unpredictable bytes for keys, salts and ids.
  [[nodiscard]] std::string secure_random_bytes(size_t count) const;
  // Call this first after each entry. Returns true if users or roles changed, or access control was switched on or off.
  bool update_access_rules(const keyspace::Effects& effects);

  // ---- Encoded responses, which consist of etcd's ResponseHeader followed by `body` ----
  [[nodiscard]] std::string response(Revision revision, ByteView body = {}) const;
  [[nodiscard]] std::string response() { return response(keyspace().revision()); }

  // ---- Leases ----
  [[nodiscard]] LeaseId choose_lease_id();
  // Returns the minimum lease TTL. As in etcd, it is 1.5 election timeouts, rounded up to whole seconds.
  [[nodiscard]] int64_t ttl_seconds_min() const;

  // ---- Overload ----
  // Returns the retry delay to suggest to a refused client. Jitter keeps refused clients from all returning at once.
  [[nodiscard]] Duration retry_after() { return random_.between(net::kRetryAfter / 2, 3 * net::kRetryAfter / 2); }

  // ---- Timers and background work ----
  [[nodiscard]] Jobs& jobs() { return jobs_; }
  [[nodiscard]] Timers& timers() { return timers_; }
  [[nodiscard]] Listeners<KeyspaceListener>& keyspace_listeners() { return keyspace_listeners_; }
  [[nodiscard]] bool has_low_priority_work() const {
    return jobs_.has_low_priority_work() || stream_pump_.has_backlog();
  }
  void run_low_priority_work();
  // Makes the event loop run again at once, so that requests made during turn_end() are flushed.
  void request_turn() { turn_requested_ = true; }

  void before_state_replaced();
  void on_state_loaded();
  void turn_end(Instant now);
  [[nodiscard]] Instant next_deadline() const {
    return std::min({timers_.next_deadline(), requests_.next_deadline(), jobs_.next_deadline(), recount_watches_at_});
  }
  [[nodiscard]] bool has_work() const {
    return turn_requested_ || jobs_.has_work() || has_background_work_ || stream_pump_.has_work();
  }

 private:
  void notify_if_rules_changed(uint64_t version_before, bool was_enabled);
  void recount_watches_soon();
  [[nodiscard]] bool ends_pause(Instant now) const;

  ServiceOptions options_;
  node::Replica& replica_;
  env::Clock& clock_;
  Random random_;
  std::string header_prefix_;  // the encoded cluster id and member id
  Metrics metrics_;
  RoleTracker role_tracker_;
  Accounts accounts_{clock_};
  Jobs jobs_{accounts_};
  Timers timers_;
  StreamPump stream_pump_{accounts_};
  coordination::Ages ages_;
  Alarms alarms_;
  Gate gate_{alarms_, accounts_};
  ReplicaRequests requests_{replica_, clock_, gate_, options_.fair_window};
  Audit audit_{options_.access};
  std::unique_ptr<Logins> logins_;
  std::unique_ptr<TokenKeys> token_keys_;
  Listeners<RulesListener> rules_listeners_;
  MissingAccessControl missing_access_control_;
  Instant recount_watches_at_ = kNever;
  size_t held_request_bytes_ = 0;
  Instant last_turn_at_ = kNever;
  Instant paused_until_{};
  Listeners<StallListener> stall_listeners_;

  bool has_background_work_ = false;
  bool turn_requested_ = false;
  Listeners<KeyspaceListener> keyspace_listeners_;
};

}  // namespace conclave::api
