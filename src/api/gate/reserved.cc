#include "api/gate/reserved.h"

#include <algorithm>

#include "base/key_layout.h"
#include "base/mark.h"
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

}  // namespace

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
