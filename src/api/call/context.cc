#include "api/call/context.h"

#include <openssl/rand.h>

#include <algorithm>

#include "access/unsigned_bytes.h"
#include "api/call/logins.h"
#include "api/call/token_keys.h"
#include "base/assert.h"
#include "base/mark.h"
#include "keyspace/common/wire.h"
#include "node/replica.h"

namespace conclave::api {
namespace {

// The size of a ResponseHeader whose four varints all have the maximum length.
constexpr size_t kHeaderBytesMax = 2 + 4 * 11;
// As in etcd, a call survives an election but not a lost quorum.
constexpr int kElectionTimeoutsWithoutLeader = 3;
// In a cluster, heartbeats cause turns much more often than this.
constexpr Duration kPauseMin = std::chrono::seconds(1);

}  // namespace

Context::Context(ServiceOptions options, node::Replica& replica, env::Clock& clock)
    : options_(std::move(options)),
      replica_(replica),
      clock_(clock),
      random_(options_.seed),
      role_tracker_(clock.now(), options_.self, replica.raft().status(), metrics_),
      logins_(std::make_unique<Logins>(*this)),
      token_keys_(std::make_unique<TokenKeys>(*this)) {
  gate_.load(keyspace());
  rules_listeners_.add(*logins_);
  keyspace::append_int64_field(header_prefix_, 1, static_cast<int64_t>(options_.cluster.value()));
  keyspace::append_int64_field(header_prefix_, 2, static_cast<int64_t>(options_.self.value()));
}

Context::~Context() = default;

keyspace::Keyspace& Context::keyspace() {
  return replica_.keyspace();
}

bool Context::is_learner() const {
  const Member* own = replica_.raft().membership().find(options_.self);
  return own != nullptr && (own->role == MemberRole::kLearner || own->role == MemberRole::kPromotable) &&
         !replica_.is_serving_replica(options_.self);
}

Instant Context::cut_off_at() const {
  if (role_tracker_.has_leader()) return kNever;
  return role_tracker_.leaderless_since() + kElectionTimeoutsWithoutLeader * replica_.raft().options().election_timeout;
}

bool Context::is_stalled() {
  return replica_.is_stalled(now());
}

// ---- Access control ----

std::string Context::secure_random_bytes(size_t count) const {
  if (options_.access.random_bytes) return options_.access.random_bytes(count);
  std::string bytes(count, '\0');
  ASSERT(RAND_priv_bytes(access::output_bytes(bytes), static_cast<int>(count)) == 1);
  return bytes;
}

bool Context::update_access_rules(const keyspace::Effects& effects) {
  const uint64_t number = gate_.rules().version();
  const bool was_enabled = gate_.rules().enabled();
  const bool had_namespaces = accounts_.has_namespaces();
  const bool changed = gate_.on_applied(keyspace(), effects);
  if (changed && (had_namespaces || accounts_.has_namespaces())) recount_watches_soon();
  notify_if_rules_changed(number, was_enabled);
  return changed;
}

void Context::notify_if_rules_changed(uint64_t version_before, bool was_enabled) {
  if (!was_enabled && gate_.rules().enabled()) missing_access_control_ = {};
  const bool shuts_clients_out = options_.access.refuses_anonymous && was_enabled && !gate_.rules().enabled();
  if (gate_.rules().version() == version_before && !shuts_clients_out) return;
  rules_listeners_.notify([](RulesListener& listener) { listener.on_rules_changed(); });
}

// This visits every stream, so a series of changes causes it only once a second.
void Context::recount_watches_soon() {
  recount_watches_at_ = std::min(recount_watches_at_, now() + std::chrono::seconds(1));
}

// ---- Responses ----

std::string Context::response(Revision revision, ByteView body) const {
  std::string out;
  out.reserve(kHeaderBytesMax + body.size());
  const size_t opened = out.size() + 2;
  out.append("\x0a\0", 2);  // the tag of field 1 and a one-byte placeholder for its length
  out.append(header_prefix_);
  keyspace::append_int64_field(out, 3, revision.value());
  keyspace::append_int64_field(out, 4, static_cast<int64_t>(role_tracker_.status().term.value()));
  out[opened - 1] = static_cast<char>(out.size() - opened);
  out.append(body);
  return out;
}

// ---- Leases ----

LeaseId Context::choose_lease_id() {
  while (true) {
    const LeaseId lease(static_cast<int64_t>(random_.next() >> 1));
    if (lease.is_set() && !keyspace().lease(lease)) return lease;
  }
}

int64_t Context::ttl_seconds_min() const {
  const Duration longest = 3 * replica_.raft().options().election_timeout / 2;
  return (to_milliseconds(longest) + 999) / 1000;
}

// ---- Timers and background work ----

void Context::before_state_replaced() {
  REACHED(api_state_replaced);
  keyspace_listeners_.notify([](KeyspaceListener& user) { user.before_state_replaced(); });
}

void Context::on_state_loaded() {
  alarms_.refresh(keyspace());
  const uint64_t number = gate_.rules().version();
  const bool was_enabled = gate_.rules().enabled();
  gate_.load(keyspace());
  recount_watches_soon();
  notify_if_rules_changed(number, was_enabled);
}

void Context::run_low_priority_work() {
  jobs_.run_low_priority_work();
  stream_pump_.run_backlog();
}

bool Context::ends_pause(Instant now) const {
  return last_turn_at_ != kNever && now - last_turn_at_ > kPauseMin &&
         replica_.raft().membership().members().size() > 1;
}

void Context::turn_end(Instant now) {
  if (ends_pause(now)) paused_until_ = now + kCatchUpTime;
  last_turn_at_ = now;
  turn_requested_ = false;
  if (replica_.is_stalled(now)) stall_listeners_.notify([](StallListener& listener) { listener.on_stalled(); });
  timers_.fire_due(now);
  if (requests_.fair_writes().run(now)) request_turn();
  if (now >= recount_watches_at_) {
    recount_watches_at_ = kNever;
    rules_listeners_.notify([](RulesListener& listener) { listener.on_namespaces_changed(); });
  }
  token_keys_->turn_end(now);
  has_background_work_ = keyspace().run_background_slice();
  stream_pump_.run(keyspace().watch_hub(), kStreamUnitsPerTurn);
  jobs_.turn_end(now);
  has_background_work_ |= keyspace().watch_hub().has_ready_streams();
}

}  // namespace conclave::api
