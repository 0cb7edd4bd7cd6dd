#include "access/check.h"

#include <algorithm>

#include <fmt/format.h>

#include "keyspace/clearance.h"

namespace conclave::access {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::KeyRange;

constexpr std::string_view kReservedKeys = "/.conclave/";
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

// A user who may read REST or REST/ may also read /.conclave/KIND/REST, such as the owner of an item.
bool covers_reserved(const keyspace::KeySet& readable, KeyRange range) {
  if (!range.begin.starts_with(kReservedKeys)) return false;
  const size_t slash = range.begin.find('/', kReservedKeys.size());
  if (slash == ByteView::npos) return false;
  const ByteView kind = range.begin.substr(0, slash + 1);
  range.begin.remove_prefix(kind.size());
  if (range.is_point()) return readable.covers(range) || readable.covers(Prefix::below(range.begin).range());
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
Check& Check::need(IsMet is_met, Describe description) {
  if (!allows() || allows_everything() || (rights_ != nullptr && is_met())) return *this;
  error_ = rights_ == nullptr ? unknown_user_error_ : ErrorId::kPermissionDenied;
  unmet_requirement_ = description();
  return *this;
}

// ---- The caller ----

Check& Check::need_valid_credentials() {
  return unknown_user_error_ == ErrorId::kInvalidAuthToken ? need_user() : *this;
}

Check& Check::need_user() {
  return need([] { return true; }, empty_description);
}

Check& Check::need_root() {
  return need([] { return false; }, empty_description);
}

Check& Check::need_user_named(std::string_view user) {
  return need([&] { return rights_->name == user; }, empty_description);
}

Check& Check::need_role(std::string_view role) {
  return need([&] { return std::ranges::count(rights_->roles, role) > 0; }, empty_description);
}

// ---- Keys ----

Check& Check::need_read(const KeyRange& range) {
  return need([&] { return rights_->readable.covers(range) || covers_reserved(rights_->readable, range); },
              [&] { return describe("read", range); });
}

Check& Check::need_write(const KeyRange& range) {
  return need([&] { return rights_->writable.covers(range); }, [&] { return describe("write", range); });
}

Check& Check::need_read_prefix(ByteView prefix) {
  return allows_everything() ? *this : need_read(Prefix(prefix).range());
}

Check& Check::need_read_name(ByteView name) {
  return allows_everything() ? *this : need_read(Prefix::below(name).range());
}

Check& Check::need_write_name(ByteView name) {
  return allows_everything() ? *this : need_write(Prefix::below(name).range());
}

// ---- Leases and sessions ----

Check& Check::need_read_lease(LeaseId lease) {
  return need([&] { return keyspace::may_use_lease(*tables_, lease, rights_->user, rights_->readable); },
              [&] { return describe("read", lease); });
}

Check& Check::need_write_lease(LeaseId lease) {
  const auto is_met = [&] {
    if (!lease_keys_) lease_keys_.emplace();
    return keyspace::may_use_lease(*tables_, lease, rights_->user, rights_->writable, &*lease_keys_);
  };
  return need(is_met, [&] { return describe("write", lease); });
}

Check& Check::need_list_lease(const keyspace::Lease& lease) {
  const bool is_readable = rights_ != nullptr && keyspace::covers_lease(rights_->readable, lease);
  return is_readable ? *this : need_read_lease(lease.id);
}

Check& Check::need_session(SessionId session) {
  if (allows_everything()) return *this;
  const UserId owner = keyspace::user_of_session(*tables_, session);
  if (owner == 0) return need_valid_credentials();
  return need([&] { return rights_->user == owner; }, [&] { return fmt::format("session {}", session.value()); });
}

// ---- Commands ----

void Check::need_put(const keyspace::PutRequest& put) {
  need_write({.begin = put.key});
  if (put.prev_kv) need_read({.begin = put.key});
  if (put.lease != 0) need_write_lease(LeaseId(put.lease));
}

void Check::need_delete(const keyspace::DeleteRangeRequest& request) {
  const KeyRange range = KeyRange::of(request.key, request.range_end);
  need_write(range);
  if (request.prev_kv) need_read(range);
}

// A program lists the parts of both branches and of all nested transactions together, so none can be missed.
void Check::need_transaction(const keyspace::Program& program) {
  need_valid_credentials();
  for (const keyspace::Compare& compare : program.compares) need_read(KeyRange::of(compare.key, compare.range_end));
  for (const keyspace::RangeRequest& range : program.ranges) need_read(KeyRange::of(range.key, range.range_end));
  for (const keyspace::PutRequest& put : program.puts) need_put(put);
  for (const keyspace::DeleteRangeRequest& request : program.deletes) need_delete(request);
}

Check& Check::need_command(CommandKind kind, ByteView canonical) {
  if (allows_everything()) return *this;
  // Bytes that cannot be parsed cannot be checked, so they are refused.
  const auto parse = [&](auto& request) {
    if (keyspace::parse(canonical, request) != ErrorId::kNone) need_root();
    return allows();
  };
  switch (kind) {
    case CommandKind::kPut:
      if (keyspace::PutRequest put; parse(put)) need_put(put);
      break;
    case CommandKind::kDeleteRange:
      if (keyspace::DeleteRangeRequest request; parse(request)) need_delete(request);
      break;
    case CommandKind::kTxn:
      if (keyspace::Program program; parse(program)) need_transaction(program);
      break;
    case CommandKind::kLeaseRevoke:
      if (keyspace::LeaseRevokeRequest request; parse(request)) need_write_lease(LeaseId(request.id));
      break;
    case CommandKind::kCompact:
      need_root();
      break;
    case CommandKind::kLeaseGrant:
    case CommandKind::kSessionOpen:
      need_user();
      break;
    case CommandKind::kLeaseExpire:
    case CommandKind::kInternal:
      break;
  }
  return *this;
}

}  // namespace conclave::access
