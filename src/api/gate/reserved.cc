#include "api/gate/reserved.h"

#include <algorithm>

#include "base/key_layout.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "keyspace/common/requests.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::KeyRange;

constexpr std::string_view kReservedRangeEnd = "/.conclave0";  // '0' is the character after '/'

bool has_reserved_keys(const keyspace::Keyspace& keyspace) {
  return keyspace.store().tree().totals(KeyRange::of(kReservedKeyPrefix, kReservedRangeEnd)).live_keys > 0;
}

bool deletes_reserved_keys(const keyspace::Keyspace& keyspace, const keyspace::DeleteRangeRequest& request) {
  if (is_reserved_key(request.key)) return true;
  const KeyRange range = KeyRange::of(request.key, request.range_end);
  if (range.is_point() || range.begin >= kReservedRangeEnd) return false;
  return (range.kind == KeyRange::Kind::kFrom || range.end > kReservedKeyPrefix) && has_reserved_keys(keyspace);
}

bool writes_reserved_keys(const keyspace::Keyspace& keyspace, const keyspace::ParsedTxn& program) {
  const auto puts = [](const keyspace::PutRequest& put) { return is_reserved_key(put.key); };
  const auto deletes = [&keyspace](const keyspace::DeleteRangeRequest& request) {
    return deletes_reserved_keys(keyspace, request);
  };
  return std::ranges::any_of(program.puts, puts) || std::ranges::any_of(program.deletes, deletes);
}

bool displaces_holder(const keyspace::Keyspace& keyspace, const keyspace::PutRequest& put) {
  const keyspace::Version* const old = put.lease == 0 ? nullptr : keyspace.store().live_version(put.key);
  if (old == nullptr || old->lease() != 0) return false;
  const std::string prefix = coordination::claim_prefix(coordination::name_of(put.key));
  if (!coordination::is_direct_child(prefix, put.key)) return false;
  return std::ranges::any_of(
      keyspace.store().tree().oldest_leased_children(prefix, 1), [&](const keyspace::Key* owner) {
        const LeaseId lease(owner->head->lease());
        return old->create < owner->head->create && is_named_after_lease(owner->bytes(), lease) &&
               keyspace.session(coordination::session_of(lease)) != nullptr;
      });
}

}  // namespace

bool displaces_holder(const keyspace::Keyspace& keyspace, CommandKind kind, ByteView canonical) {
  if (keyspace.tables().sessions().empty()) return false;
  if (keyspace::PutRequest put; kind == CommandKind::kPut)
    return keyspace::parse(canonical, put) == ErrorId::kNone && displaces_holder(keyspace, put);
  keyspace::ParsedTxn program;
  return kind == CommandKind::kTxn && keyspace::parse(canonical, program) == ErrorId::kNone &&
         std::ranges::any_of(program.puts,
                             [&](const keyspace::PutRequest& put) { return displaces_holder(keyspace, put); });
}

bool writes_reserved_keys(const keyspace::Keyspace& keyspace, CommandKind kind, ByteView canonical) {
  bool writes = false;
  if (kind == CommandKind::kPut) {
    keyspace::PutRequest put;
    writes = keyspace::parse(canonical, put) == ErrorId::kNone && is_reserved_key(put.key);
  } else if (kind == CommandKind::kDeleteRange) {
    keyspace::DeleteRangeRequest request;
    writes = keyspace::parse(canonical, request) == ErrorId::kNone && deletes_reserved_keys(keyspace, request);
  } else if (kind == CommandKind::kTxn) {
    // Fast path: skip parsing if no reserved key exists and the request does not contain the reserved prefix.
    if (!has_reserved_keys(keyspace) && canonical.find(kReservedKeyPrefix) == ByteView::npos) return false;
    keyspace::ParsedTxn program;
    writes = keyspace::parse(canonical, program) == ErrorId::kNone && writes_reserved_keys(keyspace, program);
  }
  if (writes) REACHED(reserved_keys_refused);
  return writes;
}

}  // namespace conclave::api
