#include "coordination/move/drain.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/key_layout.h"
#include "base/mark.h"
#include "coordination/claims/holders.h"
#include "coordination/claims/session_end.h"
#include "coordination/common/recipe.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"

namespace conclave::coordination {
namespace {

constexpr size_t kListedHoldersMax = 1000;
constexpr size_t kHolderKeyBytesMax = 1024;
// A waiter takes up to three record operations, and that of a semaphore up to 1,000 guards beyond this.
constexpr size_t kDrainGuardsMax = 256;
constexpr std::string_view kDrainNote = "the namespace moves to another cluster";

// A consumer's record is named after its session, so all of them have to be read.
std::vector<keyspace::OwnedRange> ranges_with_waiters(const keyspace::Namespace& space) {
  std::vector<keyspace::OwnedRange> ranges = ranges_of(space, {kCandidateRecordPrefix, kUsersKind});
  ranges.push_back({.begin = std::string(kConsumerRecordPrefix),
                    .end = claim_prefix_end(kConsumerRecordPrefix),
                    .has_records = true,
                    .kind = kConsumerRecordPrefix});
  return ranges;
}

size_t erase_unchanged(const keyspace::View& view, ByteView record, CommandBuilder& command) {
  command.if_record_written_at(record, view.system_record(record)->last_write_index).erase_record(record);
  return 1;
}

}  // namespace

// ---- Waiters ----

WaiterScan::WaiterScan(const keyspace::Namespace& space) : namespace_id_(space.id), scan_(ranges_with_waiters(space)) {}

bool WaiterScan::add_next(const keyspace::View& view, uint32_t& units, CommandBuilder& command) {
  size_t guards = 0;
  scan_.run(view, units, [&](const OwnedScan::Entry& entry) {
    if (guards >= kDrainGuardsMax) return false;
    if (entry.kind == kCandidateRecordPrefix) {
      guards += erase_unchanged(view, entry.key, command);
    } else {
      guards += entry.is_record ? end_take(view, entry, command) : end_or_ask(view, entry, command);
    }
    return true;
  });
  return guards > 0;
}

size_t WaiterScan::end_take(const keyspace::View& view, const OwnedScan::Entry& entry, CommandBuilder& command) const {
  const auto is_leaving = [&](const std::string& queue) {
    return id_of(view.namespaces().of_name(queue)) == namespace_id_;
  };
  ConsumerRecord consumer;
  if (!decode(entry.value, consumer) || !consumer.once || std::ranges::none_of(consumer.queues, is_leaving)) return 0;
  return erase_unchanged(view, entry.key, command);
}

// A client of etcd's recipe watches the claim before its own, and would take the lock without noticing that its own
// is gone. So its claim stays, and counts as held.
size_t WaiterScan::end_or_ask(const keyspace::View& view, const OwnedScan::Entry& entry, CommandBuilder& command) {
  const keyspace::KeyValue claim{
      .key = entry.key, .value = entry.value, .create = entry.create, .mod = entry.mod, .lease = entry.lease};
  if (!is_on_original_lease(claim) || view.session(session_of(claim.lease)) == nullptr) return 0;
  if (validate_name(name_of(claim.key))) return 0;
  if (const size_t guards = withdraw_if_waiting(view, claim, command); guards > 0) {
    REACHED(move_waiter_ended);
    return guards;
  }
  const std::string request_key = release_request_record_key(claim.key);
  const keyspace::Record* const earlier = view.system_record(request_key);
  ReleaseRequestRecord request;
  if (earlier != nullptr && decode(earlier->value, request) && request.token == claim.create.value()) return 0;
  REACHED(move_holder_asked);
  request = {.token = claim.create.value(), .note = std::string(kDrainNote)};
  command.if_create_revision(claim.key, claim.create).put_record(request_key, encode(request), claim.lease);
  return 1;
}

// ---- Holders ----

// Candidates come before claims, which they turn into. A delay from before feature level 6 is no fact, so it counts
// until the leader has turned it into a timer.
HolderScan::HolderScan(const keyspace::Namespace& space)
    : scan_(ranges_of(space,
                      {kCandidateRecordPrefix, kUsersKind, kOwnershipKeyPrefix, kDelayRecordPrefix, kPoolKeyPrefix})) {}

bool HolderScan::run(const keyspace::View& view, uint32_t& units) {
  return scan_.run(view, units, [&](const OwnedScan::Entry& entry) {
    add(view, entry);
    return true;
  });
}

void HolderScan::add(const keyspace::View& view, const OwnedScan::Entry& entry) {
  if (entry.kind == kPoolKeyPrefix) {
    const uint32_t delay_ms = pool_settings(view, entry.name()).value_or(v1::PoolSettings()).delay_ms();
    longest_pool_delay_ = std::max<Duration>(longest_pool_delay_, std::chrono::milliseconds(delay_ms));
  }
  if (!entry.lease.is_set() && !entry.is_moved_claim) return;
  const int64_t ttl_ms = view.lease(entry.lease).value_or(keyspace::LeaseInfo()).ttl_ms;
  const int64_t lock_delay_ms = entry.kind == kUsersKind ? claim_record_of(view, entry.key).lock_delay_ms : 0;
  const bool is_longest = ttl_ms + lock_delay_ms > longest_wait_ms_;
  if (is_longest) longest_wait_ms_ = ttl_ms + lock_delay_ms;
  if (holders_.size() == kListedHoldersMax && !holders_.contains(entry.lease)) {
    has_more_ = true;
    // A claim without a lease never expires, so it is always listed.
    if (!is_longest && entry.lease.is_set()) return;
    holders_.erase(std::ranges::find_if(holders_, [](const auto& each) { return each.first.is_set(); }));
  }
  const auto [found, is_new] = holders_.try_emplace(entry.lease);
  v1::Holder& holder = found->second;
  if (is_new) {
    holder.set_lease(entry.lease.value());
    holder.set_key(std::string(entry.name().substr(0, kHolderKeyBytesMax)));
    holder.set_ttl_ms(ttl_ms);
  }
  holder.set_lock_delay_ms(std::max(holder.lock_delay_ms(), lock_delay_ms));
}

v1::HolderList HolderScan::list() const {
  v1::HolderList list;
  for (const auto& [lease, holder] : holders_) *list.add_holders() = holder;
  list.set_more(has_more_);
  return list;
}

}  // namespace conclave::coordination
