#include "api/admission/limiter.h"

#include <algorithm>
#include <utility>

#include "api/admission/alarms.h"
#include "api/admission/fair_writes.h"
#include "base/mark.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/recipe.h"
#include "coordination/inspection/listing.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/interface.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::Limit;
using keyspace::Namespace;

// A namespace's sessions and locks may exceed its quota by an eighth, and by at least this much.
constexpr uint64_t kNamespaceReserveBytesMin = uint64_t{1} << 20;
// Completions have the namespace's write rate once more, and may get ahead of it by this much.
constexpr int64_t kCompletionBurstBytes = int64_t{1} << 20;
// A transaction that scans many keys may get as far ahead of the write rate as other writes wait for it.
constexpr Duration kScansAheadOfRateMax = std::chrono::seconds(2);
// Under a write rate, it may scan this many keys more than exist. Paying afterwards does not shorten the others' wait.
constexpr int64_t kRescannedKeysMax = 1'000'000;

constexpr int64_t kNearlyFullBytes = 4096;
constexpr Duration kFullAfterRefusalFor = std::chrono::seconds(10);

// A client repeats an Open whose answer it has missed, and that needs no more room.
bool creates_lease(const keyspace::Keyspace& keyspace, const Classification& command) {
  if (command.kind() != CommandKind::kSessionOpen) return command.kind() == CommandKind::kLeaseGrant;
  keyspace::SessionOpen open;
  return !keyspace::decode(command.canonical(), open) || !keyspace.tables().sessions().contains(open.session);
}

bool exceeds(const Namespace& space, Limit which, int64_t wanted, uint64_t reserve = 0) {
  return space.limit(which) != 0 && wanted > static_cast<int64_t>(space.limit(which) + reserve);
}

uint64_t reserve_in(const Namespace& space, const Classification& command, bool is_user_data) {
  const uint64_t reserve =
      std::clamp(space.limit(Limit::kStoredBytes) / 8, kNamespaceReserveBytesMin, kCoordinationReserveBytes);
  if (command.is_completion()) return completion_share_of(reserve);
  return is_user_data || command.quota_class() == QuotaClass::kData ? 0 : reserve;
}

// Returns the limit that the growth would exceed, or kNone.
ErrorId refusal_of_growth(const Namespace& space, const Account& account, const keyspace::Usage& growth,
                          int64_t lost_credit, uint64_t reserve) {
  keyspace::Usage wanted = space.usage;
  wanted.stored_bytes += lost_credit;
  wanted.add(account.pending);
  wanted.add(growth);
  if (growth.sessions > 0 && exceeds(space, Limit::kSessions, wanted.sessions)) return ErrorId::kNamespaceSessions;
  if (growth.leases > 0 && exceeds(space, Limit::kLeases, wanted.leases)) return ErrorId::kNamespaceLeases;
  const bool is_full = growth.stored_bytes > 0 && exceeds(space, Limit::kStoredBytes, wanted.stored_bytes, reserve);
  return is_full ? ErrorId::kNamespaceStoredBytes : ErrorId::kNone;
}

// While half of the quota is free, a put counts as a new key, which saves looking it up.
Growth growth_in(const Namespace& space, const Accounts& accounts, const Classification& command) {
  if (command.kind() == CommandKind::kPut) {
    const auto at_most = static_cast<int64_t>(keyspace::Store::live_bytes_of(command.canonical().size(), 0));
    const int64_t wanted = space.usage.stored_bytes + accounts.of(space.id)->pending.stored_bytes + at_most;
    if (!exceeds(space, Limit::kStoredBytes, 2 * wanted)) return {.bytes = at_most};
  }
  return command.growth(&space);
}

// A completion may put the next task, so a chain of them would otherwise escape the write rate.
bool pay_for_completion(Account& account, Instant now, const Classification& command) {
  RateLimit& rate = account.completion_rate;
  if (rate.bytes_per_second() == 0) return true;
  const Duration burst =
      Duration(std::chrono::seconds(kCompletionBurstBytes)) / static_cast<int64_t>(rate.bytes_per_second());
  if (rate.opens_at() > now + burst) return false;
  rate.pay(now, command.canonical().size() + FairWrites::kWriteOverheadBytes);
  return true;
}

// Estimates the bytes that a range returns from the sizes of its first keys.
uint64_t bytes_read_by(const keyspace::Store& store, const keyspace::RangeRequest& request) {
  constexpr int64_t kSampledKeys = 16;
  if (request.count_only) return 0;
  const auto range = keyspace::KeyRange::of(request.key, request.range_end);
  int64_t keys = range.is_point() ? 1 : store.tree().totals(range).live_keys;
  if (request.limit > 0) keys = std::min(keys, request.limit);
  int64_t sampled = 0;
  uint64_t bytes = 0;
  for (auto at = store.tree().lower_bound(range.begin); !at.is_end() && sampled < std::min(keys, kSampledKeys);
       store.tree().advance_to_live(at)) {
    const keyspace::Key& key = *keyspace::KeyTree::key_at(at);
    if (!range.contains(key.bytes())) break;
    if (key.head->is_tombstone()) continue;
    bytes += keyspace::Store::live_bytes_of(key.bytes().size(), request.keys_only ? 0 : key.head->value_size);
    ++sampled;
  }
  return sampled == 0 ? 0 : bytes * static_cast<uint64_t>(keys) / static_cast<uint64_t>(sampled);
}

// Returns whether a range may have to look at all its keys, however few it returns (keyspace/store/range_read.cc).
bool may_scan_all(const keyspace::RangeRequest& request) {
  if (request.revision > 0) return true;
  if (request.count_only) return false;
  if (request.min_mod_revision != 0 || request.max_mod_revision != 0) return true;
  // The tree finds the oldest or newest key by itself, which is how etcd's locks look for their holder.
  if (request.sort_target == keyspace::SortTarget::kCreate && request.limit == 1) return false;
  return request.sort_target != keyspace::SortTarget::kKey || request.min_create_revision != 0 ||
         request.max_create_revision != 0;
}

// All other writes wait while a transaction's compares and reads are applied.
struct Scans {
  int64_t keys = 0;
  uint64_t read_bytes = 0;

  // Returns the written bytes that would take about as long.
  [[nodiscard]] uint64_t cost() const {
    constexpr uint64_t kCostOfKey = 4;
    constexpr uint64_t kReadBytesPerWrittenByte = 16;
    // More would overflow the arithmetic of a rate.
    constexpr uint64_t kCostMax = uint64_t{1} << 30;
    return std::min((kCostOfKey * static_cast<uint64_t>(keys)) + (read_bytes / kReadBytesPerWrittenByte), kCostMax);
  }
};

Scans scans_of(const keyspace::Store& store, const Classification& command) {
  keyspace::ParsedTxn program;
  if (command.kind() != CommandKind::kTxn || keyspace::parse(command.canonical(), program) != ErrorId::kNone) return {};
  Scans scans;
  const auto scan = [&](const keyspace::KeyRange& range) {
    if (!range.is_point()) scans.keys += store.tree().totals(range).live_keys;
  };
  for (const keyspace::Compare& compare : program.compares)
    scan(keyspace::KeyRange::of(compare.key, compare.range_end));
  // A claim has only one completion, which may read single keys.
  if (command.is_completion()) return scans;
  for (const keyspace::RangeRequest& range : program.ranges) {
    if (may_scan_all(range)) scan(keyspace::KeyRange::of(range.key, range.range_end));
    scans.read_bytes += bytes_read_by(store, range);
  }
  return scans;
}

}  // namespace

Charge charge_for(const keyspace::Keyspace& keyspace, const Accounts& accounts, const access::Check& check,
                  const Classification& command) {
  const WriteKind kind = command.is_release() || command.is_completion() ? WriteKind::kRelease : WriteKind::kOrdinary;
  const auto refused = [&accounts](const Namespace& space, ErrorId error) {
    REACHED(namespace_limit_refused);
    const std::shared_ptr<Account>& account = accounts.of(space.id);
    return Charge{.account = account, .kind = WriteKind::kRefused, .refusal = account->refuse(accounts.now(), error)};
  };
  if (const Namespace* const moving = command.moving_namespace()) return refused(*moving, ErrorId::kNamespaceClosed);
  if (check.is_root()) return {.account = accounts.of({}), .kind = kind};
  if (const Namespace* const closed = command.closed_namespace()) return refused(*closed, ErrorId::kNamespaceClosed);
  const Namespace* const own = keyspace.namespaces().with_id(check.namespace_id());
  Charge charge{.account = accounts.of(id_of(own != nullptr ? own : command.first_namespace())), .kind = kind};
  const auto grow = [&](const Namespace& space, const keyspace::Usage& growth, bool is_user_data) {
    const std::shared_ptr<Account>& account = accounts.of(space.id);
    charge.growth.emplace_back(account, growth);
    return refusal_of_growth(space, *account, growth, command.credits_in_flight().lost_bytes_in(space.id),
                             reserve_in(space, command, is_user_data));
  };
  if (own != nullptr && creates_lease(keyspace, command)) {
    const std::string record =
        keyspace::owner_record_key(own->id, LeaseId(INT64_MAX), command.kind() == CommandKind::kSessionOpen);
    const ErrorId error = grow(*own, keyspace::Usage::of_record(record, keyspace::kOwnerRecordValue.size()), false);
    if (error != ErrorId::kNone) return refused(*own, error);
  }
  for (const Namespace* const space : command.grown_namespaces()) {
    if (space->limit(Limit::kStoredBytes) == 0) continue;
    const Growth growth = growth_in(*space, accounts, command);
    if (growth.bytes <= 0) continue;
    const ErrorId error = grow(*space, {.stored_bytes = growth.bytes}, growth.adds_user_data);
    if (error == ErrorId::kNone) continue;
    if (!command.repeats_completion()) return refused(*space, error);
    return {.account = charge.account, .kind = WriteKind::kRefused, .refusal = ErrorId::kTooManyRequests};
  }
  charge.kept_keys = command.kept_keys();
  charge.kept_value_bytes = kept_value_bytes_of(charge, keyspace.store());
  if (charge.kept_value_bytes > keyspace::kCompletionPutBytesMax) charge.kind = WriteKind::kOrdinary;
  if (command.is_padded_release() && charge.account->record.limit(Limit::kWriteRate) != 0)
    charge.kind = WriteKind::kOrdinary;
  RateLimit& rate = charge.account->line(WriteKind::kOrdinary).rate;
  const Scans scans = rate.bytes_per_second() == 0 ? Scans{} : scans_of(keyspace.store(), command);
  if (scans.cost() > keyspace::kCompletionRequestBytesMax) {
    if (scans.keys >
        kRescannedKeysMax + keyspace.store().tree().totals({.kind = keyspace::KeyRange::Kind::kFrom}).live_keys) {
      charge.account->count_refusal(accounts.now(), Limit::kWriteRate);
      return {.account = charge.account, .kind = WriteKind::kRefused, .refusal = ErrorId::kTooManyOperations};
    }
    // It pays here, and so must not also wait in line for its own debt.
    if (rate.opens_at() > accounts.now() + kScansAheadOfRateMax) {
      return {.account = charge.account,
              .kind = WriteKind::kRefused,
              .refusal = charge.account->refuse(accounts.now(), ErrorId::kNamespaceWriteRate)};
    }
    rate.pay(accounts.now(), scans.cost() + command.canonical().size() + charge.kept_value_bytes);
    charge.kind = WriteKind::kRelease;
    return charge;
  }
  if (command.is_completion() && !pay_for_completion(*charge.account, accounts.now(), command))
    charge.kind = WriteKind::kOrdinary;
  return charge;
}

bool admit_waiter(const keyspace::Keyspace& keyspace, const Accounts& accounts, ByteView name, LeaseId lease) {
  const Namespace* const space = keyspace.namespaces().of_name(name);
  // Keys cannot be read while a large entry is being applied.
  if (space == nullptr || space->limit(Limit::kWaiters) == 0 || keyspace.is_busy()) return true;
  const keyspace::KeyspaceView view(keyspace);
  const bool is_repeated = view.get(coordination::claim_key(name, lease)) ||
                           view.system_record(coordination::candidate_record_key(
                               name, SessionId(static_cast<uint64_t>(lease.value())))) != nullptr;
  if (is_repeated || !coordination::owner_of(view, name)) return true;
  Account& account = *accounts.of(space->id);
  if (std::exchange(account.waiters_counted_at, view.index()) != view.index())
    account.waiters = accounts.waiters_in(*space);
  if (account.waiters >= space->limit(Limit::kWaiters)) {
    account.count_refusal(accounts.now(), Limit::kWaiters);
    return false;
  }
  ++account.waiters;
  return true;
}

bool has_namespace_room(const keyspace::Keyspace& keyspace, ByteView name, size_t bytes) {
  const Namespace* const space = keyspace.namespaces().of_name(name);
  return space == nullptr ||
         !exceeds(*space, Limit::kStoredBytes, space->usage.stored_bytes + static_cast<int64_t>(bytes));
}

bool is_namespace_full(const keyspace::Keyspace& keyspace, const Accounts& accounts, ByteView name) {
  const Namespace* const space = keyspace.namespaces().of_name(name);
  if (space == nullptr || space->limit(Limit::kStoredBytes) == 0) return false;
  // The write may have gone through another server, but then the usage usually tells.
  return exceeds(*space, Limit::kStoredBytes, space->usage.stored_bytes + kNearlyFullBytes) ||
         accounts.of(space->id)->quota_refused_at > accounts.now() - kFullAfterRefusalFor;
}

}  // namespace conclave::api
