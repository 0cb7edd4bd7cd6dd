#include "access/check.h"

#include <algorithm>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "keyspace/tables/clearance.h"

namespace conclave::access {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::KeyRange;

// Keys can be a megabyte long, so they are truncated for the log.
constexpr size_t kDescribedBytesMax = 128;

// All keys that begin with a prefix.
class Prefix {
 public:
  explicit Prefix(ByteView prefix) : begin_(prefix), end_(prefix) {
    while (end_.ends_with('\xff')) end_.pop_back();
    if (!end_.empty()) end_.back() = static_cast<char>(static_cast<unsigned char>(end_.back()) + 1);
  }
  [[nodiscard]] static Prefix below(ByteView name) { return Prefix(std::string(name) + '/'); }
  [[nodiscard]] KeyRange range() const {
    return {.begin = begin_, .end = end_, .kind = end_.empty() ? KeyRange::Kind::kFrom : KeyRange::Kind::kInterval};
  }

 private:
  std::string begin_;
  std::string end_;
};

// Reading /.conclave/KIND/NAME, such as an item's ownership key, is allowed for a user who may read NAME or NAME/.
bool covers_reserved(const keyspace::KeySet& readable, KeyRange range) {
  if (!range.begin.starts_with(kReservedKeyPrefix)) return false;
  const size_t slash = range.begin.find('/', kReservedKeyPrefix.size());
  if (slash == ByteView::npos) return false;
  const ByteView kind = range.begin.substr(0, slash + 1);
  range.begin.remove_prefix(kind.size());
  if (range.is_point()) {
    // An ownership key goes with its item, and not with the keys below that, which may be another team's.
    return readable.covers(range) ||
           (kind != kOwnershipKeyPrefix && readable.covers(Prefix::below(range.begin).range()));
  }
  if (range.kind == KeyRange::Kind::kFrom || !range.end.starts_with(kind)) return false;
  range.end.remove_prefix(kind.size());
  return readable.covers(range);
}

std::string describe(std::string_view verb, const KeyRange& range) {
  const ByteView begin = range.begin.substr(0, kDescribedBytesMax);
  if (range.is_point()) return fmt::format("{} {}", verb, begin);
  if (range.kind == KeyRange::Kind::kFrom) return fmt::format("{} from {}", verb, begin);
  return fmt::format("{} [{}, {})", verb, begin, range.end.substr(0, kDescribedBytesMax));
}

std::string describe(std::string_view verb, LeaseId lease) {
  return fmt::format("{} lease {:x}", verb, lease.value());
}

std::string empty_description() {
  return {};
}

}  // namespace

template <class IsMet, class Describe>
Check& Check::require(IsMet is_met, Describe description) {
  if (!allows() || allows_everything() || notes_keys_ || (rights_ != nullptr && is_met())) return *this;
  error_ = rights_ == nullptr ? unknown_user_error_ : ErrorId::kPermissionDenied;
  unmet_requirement_ = description();
  return *this;
}

// ---- The caller ----

Check& Check::require_valid_credentials() {
  return unknown_user_error_ == ErrorId::kInvalidAuthToken ? require_user() : *this;
}

Check& Check::require_user() {
  return require([] { return true; }, empty_description);
}

Check& Check::require_root() {
  return require([] { return false; }, empty_description);
}

Check& Check::require_backup_role() {
  return require([&] { return rights_->is_backup; }, empty_description);
}

Check& Check::require_user_named(std::string_view user) {
  return require([&] { return rights_->name == user; }, empty_description);
}

Check& Check::require_role(std::string_view role) {
  return require([&] { return std::ranges::count(rights_->roles, role) > 0; }, empty_description);
}

// ---- Keys ----

void Check::note(const KeyRange& range) {
  if (notes_keys_ && !namespace_id_.is_set()) namespace_id_ = id_of(tables_->namespaces().of_key(range.begin));
}

Check& Check::require_read(const KeyRange& range) {
  note(range);
  return require([&] { return rights_->readable.covers(range) || covers_reserved(rights_->readable, range); },
                 [&] { return describe("read", range); });
}

Check& Check::require_write(const KeyRange& range) {
  note(range);
  return require([&] { return rights_->writable.covers(range); }, [&] { return describe("write", range); });
}

Check& Check::require_read_prefix(ByteView prefix) {
  return allows_everything() ? *this : require_read(Prefix(prefix).range());
}

Check& Check::require_read_below(ByteView name) {
  return allows_everything() ? *this : require_read(Prefix::below(name).range());
}

Check& Check::require_write_below(ByteView name) {
  return allows_everything() ? *this : require_write(Prefix::below(name).range());
}

Check& Check::require_tasks(Check& (Check::*require_below)(ByteView), ByteView queue) {
  if (!allows_everything() && queue.ends_with(kDeadSide)) {
    const ByteView origin = queue.substr(0, queue.size() - kDeadSide.size());
    if (tables_->namespaces().owns_dead_letters(origin) && (Check(*this).*require_below)(origin).allows())
      return (this->*require_below)(origin);
  }
  return (this->*require_below)(queue);
}

bool Check::may_read_below(ByteView name) const {
  return Check(*this).require_read_below(name).allows();
}

bool Check::may_list_all(ByteView prefix) const {
  if (may_monitor()) return true;
  // The lowest key is a zero byte, which is where a permission for all keys begins.
  const KeyRange all{.begin = ByteView("\0", 1), .kind = KeyRange::Kind::kFrom};
  return Check(*this).require_read(prefix.empty() ? all : Prefix(prefix).range()).allows();
}

// ---- Leases and sessions ----

bool Check::may_use(LeaseId lease, const keyspace::KeySet& keys, keyspace::KeySet* used) const {
  return keyspace::passes_lease_owner(*tables_, lease, rights_->namespace_id, keys, used) &&
         keyspace::may_use_lease(*tables_, lease, rights_->user, keys, used);
}

Check& Check::require_read_lease(LeaseId lease) {
  return require([&] { return may_use(lease, rights_->readable, nullptr); }, [&] { return describe("read", lease); });
}

Check& Check::require_write_lease(LeaseId lease) {
  const auto is_met = [&] {
    if (!lease_key_ranges_) lease_key_ranges_.emplace();
    return may_use(lease, rights_->writable, &*lease_key_ranges_);
  };
  return require(is_met, [&] { return describe("write", lease); });
}

Check& Check::require_list_lease(const keyspace::Lease& lease) {
  const bool is_readable = rights_ != nullptr && keyspace::covers_lease_keys(rights_->readable, lease);
  return is_readable ? *this : require_read_lease(lease.id);
}

bool Check::is_hidden(const keyspace::Lease& lease) const {
  if (may_monitor() || rights_ == nullptr) return false;
  const keyspace::Namespace* const owner = tables_->namespaces().of_lease(lease);
  if (owner == nullptr || owner->id == rights_->namespace_id) return false;
  if (lease.session.is_set() && keyspace::user_of_session(*tables_, lease.session) == rights_->user) return false;
  if (lease.keys.size() > 0) return !keyspace::covers_lease_keys(rights_->readable, lease);
  return !Check(*this).require_read_prefix(owner->prefix).allows();
}

Check& Check::require_see_lease(LeaseId lease) {
  const auto is_met = [&] {
    const keyspace::Lease* const found = tables_->visible_lease(lease);
    return found == nullptr || !is_hidden(*found);
  };
  return require(is_met, [&] { return describe("read", lease); });
}

Check& Check::require_session(SessionId session) {
  if (allows_everything()) return *this;
  const UserId owner = keyspace::user_of_session(*tables_, session);
  if (owner == 0) return require_valid_credentials();
  return require([&] { return rights_->user == owner; }, [&] { return fmt::format("session {}", session.value()); });
}

// ---- Commands ----

void Check::require_put(const keyspace::PutRequest& put) {
  require_write({.begin = put.key});
  if (put.prev_kv) require_read({.begin = put.key});
  if (put.lease != 0) require_write_lease(LeaseId(put.lease));
}

void Check::require_delete(const keyspace::DeleteRangeRequest& request) {
  const KeyRange range = KeyRange::of(request.key, request.range_end);
  require_write(range);
  if (request.prev_kv) require_read(range);
}

// `program` has flat lists that cover both branches and all nested transactions, so these loops miss no operation.
void Check::require_transaction(const keyspace::ParsedTxn& program) {
  require_valid_credentials();
  for (const keyspace::Compare& compare : program.compares) require_read(KeyRange::of(compare.key, compare.range_end));
  for (const keyspace::RangeRequest& range : program.ranges) require_read(KeyRange::of(range.key, range.range_end));
  for (const keyspace::PutRequest& put : program.puts) require_put(put);
  for (const keyspace::DeleteRangeRequest& request : program.deletes) require_delete(request);
}

Check& Check::require_command(CommandKind kind, ByteView canonical) {
  if (allows_everything()) return *this;
  // Bytes that cannot be parsed cannot be checked, so they are refused.
  const auto parse = [&](auto& request) {
    if (keyspace::parse(canonical, request) != ErrorId::kNone) require_root();
    return allows();
  };
  switch (kind) {
    case CommandKind::kPut:
      if (keyspace::PutRequest put; parse(put)) require_put(put);
      break;
    case CommandKind::kDeleteRange:
      if (keyspace::DeleteRangeRequest request; parse(request)) require_delete(request);
      break;
    case CommandKind::kTxn:
      if (keyspace::ParsedTxn program; parse(program)) require_transaction(program);
      break;
    case CommandKind::kLeaseRevoke:
      if (keyspace::LeaseRevokeRequest request; parse(request)) require_write_lease(LeaseId(request.id));
      break;
    case CommandKind::kCompact:
      require_root();
      break;
    case CommandKind::kLeaseGrant:
    case CommandKind::kSessionOpen:
      require_user();
      break;
    case CommandKind::kLeaseExpire:
    case CommandKind::kInternal:
      break;
  }
  return *this;
}

}  // namespace conclave::access
