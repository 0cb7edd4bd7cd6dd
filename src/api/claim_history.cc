#include "api/claim_history.h"

#include <map>
#include <utility>

#include <fmt/format.h>

#include "layers/claim_record.h"
#include "layers/recipe.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;

// A larger entry is not examined, because that would delay all other requests.
constexpr uint64_t kEventsPerEntryMax = 1024;
// When a whole fleet loses its sessions, the first few lines tell the story.
constexpr uint32_t kExpiryLinesPerSecondMax = 10;

// A claim's key ends with a lease id. During a lock delay that is not the id of its current lease.
bool was_claim(const keyspace::Version& event) {
  if (!event.is_tombstone() || event.previous == nullptr || event.previous->lease() == 0) return false;
  const ByteView key = event.key->bytes();
  const ByteView name = layers::name_of(key);
  return !name.empty() && parse_hex(key.substr(name.size() + 1)).has_value();
}

}  // namespace

void ClaimHistory::on_applied() {
  const CommandKind kind = context_.keyspace().reply().header.kind;
  if (kind == CommandKind::kPut) return;
  const keyspace::Applied applied = keyspace::last_applied_changes(context_.keyspace());
  if (applied.event_count > kEventsPerEntryMax) {
    has_missed_events_ = true;
    return;
  }
  // Waiters may expire in the same entry as their holder, which is the oldest of them.
  std::map<ByteView, const keyspace::Version*> expired_owners;
  applied.events([this, kind, &expired_owners](const keyspace::Version& event) {
    if (!was_claim(event)) return;
    const ByteView name = layers::name_of(event.key->bytes());
    const bool was_owner = context_.ages().on_claim_deleted(keyspace::KeyspaceView(context_.keyspace()), name,
                                                            Revision(event.previous->create), Revision(event.mod));
    if (!was_owner || kind != CommandKind::kLeaseExpire) return;
    const keyspace::Version*& oldest = expired_owners[name];
    if (oldest == nullptr || event.previous->create < oldest->create) oldest = event.previous;
  });
  for (const auto& [name, claim] : expired_owners) log_expired_owner(name, *claim);
}

void ClaimHistory::before_state_replaced() {
  has_missed_events_ = true;
  context_.ages().begin_catching_up();
}

void ClaimHistory::turn_end(Instant now) {
  if (context_.keyspace().is_busy()) return;
  Ages& ages = context_.ages();
  const node::Replica& replica = context_.replica();
  if (replica.is_lagging(now)) ages.begin_catching_up();
  const bool is_current = ages.is_catching_up() && context_.role().has_leader() && !replica.is_lagging(now) &&
                          replica.applied_term() == context_.role().status().term &&
                          replica.applied() >= replica.raft().status().commit;
  ages.turn_end(now, context_.keyspace().revision(), is_current);
  if (std::exchange(has_missed_events_, false)) ages.forget_ended_grants(keyspace::KeyspaceView(context_.keyspace()));
}

void ClaimHistory::log_expired_owner(ByteView name, const keyspace::Version& claim) {
  // A server that replays its log would report old events as new ones.
  if (!context_.options().on_forced_action || context_.ages().is_catching_up() || layers::validate_name(name)) return;
  if (const Instant now = context_.now(); now >= log_window_ends_at_) {
    log_window_ends_at_ = now + std::chrono::seconds(1);
    lines_in_log_window_ = 0;
  }
  if (++lines_in_log_window_ > kExpiryLinesPerSecondMax) return;
  context_.options().on_forced_action({.event = kOwnerExpiredEvent,
                                       .name = std::string(name),
                                       .token = claim.create,
                                       .description = fmt::format("lease {:x}", claim.lease())});
}

}  // namespace conclave::api
