#include "keyspace/store/txn_read.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "keyspace/common/compare.h"
#include "keyspace/common/wire.h"

namespace conclave::keyspace {
namespace {

// Field numbers of etcd's TxnRequest and RequestOp.
constexpr uint32_t kSuccessField = 2;
constexpr uint32_t kFailureField = 3;
constexpr uint32_t kRequestRangeField = 1;
constexpr uint32_t kRequestTxnField = 4;
// Field numbers of etcd's TxnResponse and ResponseOp.
constexpr uint32_t kSucceededField = 2;
constexpr uint32_t kResponsesField = 3;

void append_field_start(std::string& out, uint32_t field, size_t bytes) {
  append_varint(out, (field << 3U) | 2U);
  append_varint(out, bytes);
}

size_t size_as_field(size_t bytes) {
  size_t size = bytes + 2;
  for (; bytes >= 0x80; bytes >>= 7U) ++size;
  return size;
}

}  // namespace

void begin_pinned_read(RangeRead& read, Store& store, const RangeRequest& request) {
  if (read.begin(store, request) != ErrorId::kNone) read.begin_in_command(store, request);
}

bool TxnRead::only_reads(ByteView txn) {  // NOLINT(misc-no-recursion): validation has limited the depth
  WireReader reader(txn);
  while (reader.next()) {
    const uint32_t field = reader.field();
    WireReader operation(reader.bytes());
    if (field != kSuccessField && field != kFailureField) continue;
    if (!operation.next()) return false;
    if (operation.field() == kRequestRangeField) continue;
    if (operation.field() != kRequestTxnField || !only_reads(operation.bytes())) return false;
  }
  return reader.ok();
}

TxnRead::TxnRead(Store& store, const ParsedTxn& program)
    : store_(store),
      parsed_txn_(program),
      revision_(store.visible_revision()),
      compaction_revision_(store.compaction_revision()),
      pinned_revision_(revision_),
      unvisited_{{.operation = {OperationKind::kTxn, 0}}} {
  for (const RangeRequest& range : program.ranges) {
    if (range.revision > 0 && error_of(range) == ErrorId::kNone)
      pinned_revision_ = std::min(pinned_revision_, range.revision);
  }
  store_.pin(pinned_revision_);
}

ErrorId TxnRead::error_of(const RangeRequest& range) const {
  if (range.revision > revision_) return ErrorId::kFutureRevision;
  return range.revision > 0 && range.revision < compaction_revision_ ? ErrorId::kCompacted : ErrorId::kNone;
}

bool TxnRead::measure(uint32_t& units, std::string& results) {
  if (!choose_branches(units)) return false;
  if (error_ != ErrorId::kNone) return true;
  for (; part_index_ < parts_.size(); ++part_index_) {
    const size_t before = results.size();
    const bool done = read_part(parts_[part_index_], units, results);
    parts_[part_index_].result_bytes += results.size() - before;
    if (!done) return false;
  }
  part_index_ = 0;
  add_up_sizes();
  return true;
}

void TxnRead::frame(ByteView results, std::string& out) const {
  for (const Part& part : parts_) {
    append_start(part, out);
    out.append(results.substr(0, part.result_bytes));
    results.remove_prefix(part.result_bytes);
  }
}

bool TxnRead::read_again(uint32_t& units, std::string& out) {
  for (; part_index_ < parts_.size(); ++part_index_) {
    if (!is_in_range_) append_start(parts_[part_index_], out);
    if (!read_part(parts_[part_index_], units, out)) return false;
  }
  return true;
}

bool TxnRead::read_part(const Part& part, uint32_t& units, std::string& out) {
  if (part.operation.kind != OperationKind::kRange) return true;
  if (!std::exchange(is_in_range_, true)) {
    RangeRequest request = parsed_txn_.ranges[part.operation.at];
    if (request.revision <= 0) request.revision = revision_;
    begin_pinned_read(range_, store_, request);
  }
  const uint32_t before = units;
  is_in_range_ = !range_.step(units, out);
  // Looking for a range is work even if it has no keys.
  if (units == before && units > 0) --units;
  return !is_in_range_;
}

void TxnRead::add_up_sizes() {
  for (Part& part : std::views::reverse(parts_)) {
    std::string fields;
    append_own_fields(part, fields);
    part.bytes += fields.size() + part.result_bytes;
    if (&part != &parts_.front()) parts_[part.parent].bytes += size_as_field(size_as_field(part.bytes));
  }
}

// As in etcd, the header of a range has only the revision, and that of a nested transaction is empty.
void TxnRead::append_own_fields(const Part& part, std::string& out) const {
  const bool is_range = part.operation.kind == OperationKind::kRange;
  if (&part != &parts_.front()) {
    std::string header;
    if (is_range) append_int64_field(header, 3, revision_);
    append_message_field(out, 1, header);
  }
  if (!is_range) append_bool_field(out, kSucceededField, part.has_succeeded);
}

void TxnRead::append_start(const Part& part, std::string& out) const {
  if (&part != &parts_.front()) {
    append_field_start(out, kResponsesField, size_as_field(part.bytes));
    append_field_start(out, static_cast<uint32_t>(part.operation.kind), part.bytes);
  }
  append_own_fields(part, out);
}

bool TxnRead::choose_branches(uint32_t& units) {
  while (!unvisited_.empty() && error_ == ErrorId::kNone) {
    Part& part = unvisited_.back();
    IndexRange chosen;
    if (part.operation.kind == OperationKind::kRange) {
      error_ = error_of(parsed_txn_.ranges[part.operation.at]);
    } else {
      const TxnNode& txn = parsed_txn_.txns[part.operation.at];
      for (; part.has_succeeded && compare_index_ < txn.compares.size(); ++compare_index_) {
        if (units == 0 ||
            !compare(parsed_txn_.compares[txn.compares.begin + compare_index_], units, part.has_succeeded))
          return false;
      }
      compare_index_ = 0;
      chosen = part.has_succeeded ? txn.success : txn.failure;
    }
    const auto index = static_cast<uint32_t>(parts_.size());
    parts_.push_back(part);
    unvisited_.pop_back();
    for (uint32_t i = chosen.end; i > chosen.begin; --i)
      unvisited_.push_back({.operation = parsed_txn_.operations[i - 1], .parent = index});
  }
  return true;
}

// A compare must hold for every key in its range. An empty range is compared like a missing key.
bool TxnRead::compare(const Compare& compare, uint32_t& units, bool& holds) {
  const KeyRange range = KeyRange::of(compare.key, compare.range_end);
  KeyTree::Position at = store_.tree().lower_bound(resume_key_.empty() ? range.begin : ByteView(resume_key_));
  const auto advance = [&] { store_.is_newest(revision_) ? store_.tree().advance_to_live(at) : KeyTree::advance(at); };
  for (; holds && !at.is_end(); advance()) {
    const Key* key = KeyTree::key_at(at);
    if (range.is_before(key->bytes())) break;
    if (units == 0) {
      resume_key_.assign(key->bytes());
      return false;
    }
    --units;
    const Version* version = Store::version_at_revision(key, revision_);
    if (version == nullptr) continue;
    compare_found_key_ = true;
    holds = evaluate_compare(compare, version);
  }
  if (!compare_found_key_) {
    holds = evaluate_compare(compare, nullptr);
    units -= std::min<uint32_t>(units, 1);
  }
  compare_found_key_ = false;
  resume_key_.clear();
  return true;
}

}  // namespace conclave::keyspace
