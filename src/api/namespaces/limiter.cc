#include "api/namespaces/limiter.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "api/cluster/alarms.h"
#include "api/cluster/growth.h"
#include "base/mark.h"
#include "coordination/lock/claim_record.h"
#include "coordination/lock/listing.h"
#include "coordination/recipe.h"
#include "keyspace/interface.h"
#include "keyspace/internal_command.h"
#include "keyspace/requests.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::KeyRange;
using keyspace::Limit;
using keyspace::Namespace;

// A namespace's sessions and locks may exceed its quota by an eighth, and by at least this much.
constexpr uint64_t kNamespaceReserveBytesMin = uint64_t{1} << 20;

constexpr int64_t kNearlyFullBytes = 4096;
constexpr Duration kFullAfterRefusalFor = std::chrono::seconds(10);

// What a command does to namespaces, in both branches of a transaction.
class Footprint {
 public:
  Footprint(const keyspace::Keyspace& keyspace, CommandKind kind, ByteView canonical) : keyspace_(keyspace) {
    if (kind == CommandKind::kPut) {
      if (keyspace::PutRequest put; keyspace::parse(canonical, put) == ErrorId::kNone) add_put(put.key);
    } else if (kind == CommandKind::kDeleteRange) {
      if (keyspace::DeleteRangeRequest request; keyspace::parse(canonical, request) == ErrorId::kNone)
        add_delete(KeyRange::of(request.key, request.range_end));
    } else if (kind == CommandKind::kTxn) {
      add_transaction(canonical);
    } else if (kind == CommandKind::kInternal) {
      add_internal_command(canonical);
    } else {
      adds = kind == CommandKind::kLeaseGrant || kind == CommandKind::kSessionOpen;
    }
  }

  const Namespace* first = nullptr;
  std::vector<const Namespace*> grown;  // those that it puts something into
  const Namespace* closed = nullptr;    // a closed one that it changes, other than by giving something back
  bool adds = false;                    // it is more than a release

 private:
  void add_transaction(ByteView canonical) {
    keyspace::ParsedTxn program;
    if (keyspace::parse(canonical, program) != ErrorId::kNone) return;
    for (const keyspace::PutRequest& put : program.puts) add_put(put.key);
    for (const keyspace::DeleteRangeRequest& request : program.deletes)
      add_delete(KeyRange::of(request.key, request.range_end));
    for (const keyspace::RangeRequest& range : program.ranges) {
      const Namespace* const space = keyspace_.namespaces().of_key(range.key);
      add_first(space);
      if (space != nullptr && space->is_closed) closed = space;
    }
    // One that only reads costs as much as a write.
    adds = adds || program.deletes.empty();
  }

  void add_internal_command(ByteView canonical) {
    using enum keyspace::InternalOperation::Kind;
    keyspace::InternalCommand command;
    if (keyspace::decode(canonical, command) != ErrorId::kNone) return;
    bool gives_back = false;
    for (const keyspace::InternalOperation& operation : command.operations) {
      if (operation.kind == kPut) {
        add_put(operation.key);
      } else if (operation.kind == kRecordPut || operation.kind == kRecordPutWithRevision) {
        add_growth(keyspace_.namespaces().of_record(operation.key));
      } else if (operation.kind == kDelete) {
        const KeyRange range = KeyRange::of(operation.key, operation.range_end);
        add_delete(range);
        const keyspace::Version* const head = range.is_point() ? keyspace_.store().live_version(range.begin) : nullptr;
        gives_back = gives_back || (head != nullptr && head->lease() != 0);
      }
    }
    // The end of a task or a term must always pass, although it writes other state.
    if (!gives_back) return;
    adds = false;
    closed = nullptr;
  }

  void add_put(ByteView key) { add_growth(keyspace_.namespaces().of_key(key)); }
  void add_growth(const Namespace* space) {
    adds = true;
    if (space == nullptr) return;
    add_first(space);
    if (std::ranges::find(grown, space) == grown.end()) grown.push_back(space);
    if (space->is_closed) closed = space;
  }
  void add_first(const Namespace* space) {
    if (first == nullptr) first = space;
  }

  void add_delete(const KeyRange& range) {
    const Namespace* const space = keyspace_.namespaces().of_key(range.begin);
    add_first(space);
    if (!keyspace_.namespaces().has_closed()) return;
    if (range.is_point()) {
      const keyspace::Version* const head = keyspace_.store().live_version(range.begin);
      if (space != nullptr && space->is_closed && head != nullptr && head->lease() == 0) closed = space;
      return;
    }
    for (const auto& [name, each] : keyspace_.namespaces().all()) {
      if (each.is_closed && (&each == space || range.contains(each.prefix))) closed = &each;
    }
  }

  const keyspace::Keyspace& keyspace_;
};

// A client repeats an Open whose answer it has missed, and that needs no more room.
bool creates_lease(const keyspace::Keyspace& keyspace, const LimitedWrite& write) {
  if (write.kind != CommandKind::kSessionOpen) return write.kind == CommandKind::kLeaseGrant;
  keyspace::SessionOpen open;
  return !keyspace::decode(write.canonical, open) || !keyspace.tables().sessions().contains(open.session);
}

bool exceeds(const Namespace& space, Limit which, int64_t wanted, uint64_t reserve = 0) {
  return space.limit(which) != 0 && wanted > static_cast<int64_t>(space.limit(which) + reserve);
}

// Returns the limit that the growth would exceed, or kNone.
ErrorId refusal_of_growth(const Namespace& space, const Account& account, const keyspace::Usage& growth,
                          QuotaClass quota_class) {
  keyspace::Usage wanted = space.usage;
  wanted.add(account.pending);
  wanted.add(growth);
  if (growth.sessions > 0 && exceeds(space, Limit::kSessions, wanted.sessions)) return ErrorId::kNamespaceSessions;
  if (growth.leases > 0 && exceeds(space, Limit::kLeases, wanted.leases)) return ErrorId::kNamespaceLeases;
  const uint64_t reserve =
      quota_class != QuotaClass::kCoordination
          ? 0
          : std::clamp(space.limit(Limit::kStoredBytes) / 8, kNamespaceReserveBytesMin, kCoordinationReserveBytes);
  const bool is_full = growth.stored_bytes > 0 && exceeds(space, Limit::kStoredBytes, wanted.stored_bytes, reserve);
  return is_full ? ErrorId::kNamespaceStoredBytes : ErrorId::kNone;
}

// While half of the quota is free, a put counts as a new key, which saves looking it up.
Growth growth_in(const Namespace& space, const keyspace::Keyspace& keyspace, const Accounts& accounts,
                 const LimitedWrite& write) {
  if (write.kind == CommandKind::kPut) {
    const auto at_most = static_cast<int64_t>(keyspace::Store::live_bytes_of(write.canonical.size(), 0));
    const int64_t wanted = space.usage.stored_bytes + accounts.of(space.id)->pending.stored_bytes + at_most;
    if (!exceeds(space, Limit::kStoredBytes, 2 * wanted)) return {.bytes = at_most, .has_puts = true};
  }
  return estimate_growth(keyspace, write.kind, write.canonical, &space);
}

}  // namespace

Charge charge_for(const keyspace::Keyspace& keyspace, const Accounts& accounts, const access::Check& check,
                  const LimitedWrite& write) {
  const Footprint footprint(keyspace, write.kind, write.canonical);
  const WriteKind kind = footprint.adds ? WriteKind::kOrdinary : WriteKind::kRelease;
  if (check.is_root()) return {.account = accounts.of({}), .kind = kind};
  const auto refused = [&accounts](const Namespace& space, ErrorId error) {
    REACHED(namespace_limit_refused);
    const std::shared_ptr<Account>& account = accounts.of(space.id);
    return Charge{.account = account, .kind = WriteKind::kRefused, .refusal = account->refuse(accounts.now(), error)};
  };
  if (footprint.closed != nullptr) return refused(*footprint.closed, ErrorId::kNamespaceClosed);
  const Namespace* const own = keyspace.namespaces().with_id(check.namespace_id());
  Charge charge{.account = accounts.of(id_of(own != nullptr ? own : footprint.first)), .kind = kind};
  const auto grow = [&](const Namespace& space, const keyspace::Usage& growth, QuotaClass quota_class) {
    const std::shared_ptr<Account>& account = accounts.of(space.id);
    if (!charge.grown) {
      charge.grown = account;
      charge.growth = growth;
    }
    return refusal_of_growth(space, *account, growth, quota_class);
  };
  if (own != nullptr && creates_lease(keyspace, write)) {
    const std::string record =
        keyspace::owner_record_key(own->id, LeaseId(INT64_MAX), write.kind == CommandKind::kSessionOpen);
    const ErrorId error =
        grow(*own, keyspace::Usage::of_record(record, keyspace::kOwnerRecordValue.size()), write.quota_class);
    if (error != ErrorId::kNone) return refused(*own, error);
  }
  for (const Namespace* const space : footprint.grown) {
    if (space->limit(Limit::kStoredBytes) == 0) continue;
    const Growth growth = growth_in(*space, keyspace, accounts, write);
    if (growth.bytes <= 0) continue;
    const ErrorId error =
        grow(*space, {.stored_bytes = growth.bytes}, growth.adds_user_data ? QuotaClass::kData : write.quota_class);
    if (error != ErrorId::kNone) return refused(*space, error);
  }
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
    account.waiters = accounts.waiters_below(space->prefix);
  if (account.waiters >= space->limit(Limit::kWaiters)) {
    account.count_refusal(accounts.now(), Limit::kWaiters);
    return false;
  }
  ++account.waiters;
  return true;
}

bool is_namespace_full(const keyspace::Keyspace& keyspace, const Accounts& accounts, ByteView name) {
  const Namespace* const space = keyspace.namespaces().of_name(name);
  if (space == nullptr || space->limit(Limit::kStoredBytes) == 0) return false;
  // The write may have gone through another server, but then the usage usually tells.
  return exceeds(*space, Limit::kStoredBytes, space->usage.stored_bytes + kNearlyFullBytes) ||
         accounts.of(space->id)->quota_refused_at > accounts.now() - kFullAfterRefusalFor;
}

}  // namespace conclave::api
