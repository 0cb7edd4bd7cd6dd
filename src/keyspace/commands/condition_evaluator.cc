#include "keyspace/commands/condition_evaluator.h"

#include <algorithm>
#include <utility>

#include "base/claim_name.h"
#include "keyspace/common/compare.h"

namespace conclave::keyspace {

bool ConditionEvaluator::choose_branches(const ParsedTxn& program, uint32_t& units) {
  while (next_condition_index_ < reached_txns_.size()) {
    uint32_t txn = reached_txns_[next_condition_index_];
    const TxnNode& node = program.txns[txn];
    bool holds = true;
    while (holds && compare_index_ < node.compares.size()) {
      if (!compare(program.compares[node.compares.begin + compare_index_], units, holds)) return false;
      ++compare_index_;
    }
    txn_succeeded_[txn] = holds ? 1 : 0;
    compare_index_ = 0;
    ++next_condition_index_;
    const IndexRange& chosen = holds ? node.success : node.failure;
    for (uint32_t i = chosen.begin; i < chosen.end; ++i) {
      const Operation& operation = program.operations[i];
      if (operation.kind == OperationKind::kTxn) reached_txns_.push_back(operation.at);
    }
  }
  return true;
}

bool ConditionEvaluator::evaluate_guards(std::span<const Guard> guards, uint32_t& units) {
  while (next_condition_index_ < guards.size()) {
    // A guard's work unit is charged after it is evaluated, so that even a budget of one unit makes progress.
    const Guard& guard = guards[next_condition_index_];
    if (units == 0) return false;
    bool holds = false;
    switch (guard.kind) {
      case Guard::Kind::kCompare:
        if (!compare(guard.compare, units, holds)) return false;
        break;
      case Guard::Kind::kRecordVersion: {
        auto record = tables_.may_have_records(guard.key) ? tables_.records().find(guard.key) : tables_.records().end();
        uint64_t written = record == tables_.records().end() ? 0 : record->second.last_write_index.value();
        holds = written == guard.number;
        break;
      }
      case Guard::Kind::kLease:
        holds = tables_.lease(LeaseId(static_cast<int64_t>(guard.number))) != nullptr;
        break;
      case Guard::Kind::kLeaseAbsent:
        holds = tables_.lease(LeaseId(static_cast<int64_t>(guard.number))) == nullptr;
        break;
      case Guard::Kind::kSession:
        holds = tables_.session(SessionId(guard.number)) != nullptr;
        break;
      case Guard::Kind::kNoNewerClaim:
        holds = std::cmp_less_equal(store_.tree().leased_children_totals(guard.key).newest, guard.number);
        break;
      case Guard::Kind::kNoGroup: {
        const Key* const oldest = store_.tree().oldest_leased_child(guard.key);
        holds = oldest == nullptr || is_named_after_lease(oldest->bytes(), LeaseId(oldest->head->lease())) ||
                tables_.session(SessionId(static_cast<uint64_t>(oldest->head->lease()))) == nullptr;
        break;
      }
      case Guard::Kind::kNoPlainChild:
        if (!name_search_.find_plain_child(guard.key, units, name_conflict_)) return false;
        holds = !name_conflict_;
        break;
    }
    if (!holds) {
      failed_guard_ = static_cast<uint32_t>(next_condition_index_);
      return true;
    }
    units -= std::min<uint32_t>(units, 1);
    ++next_condition_index_;
  }
  return true;
}

bool ConditionEvaluator::compare(const Compare& compare, uint32_t& units, bool& holds) {
  KeyRange range = KeyRange::of(compare.key, compare.range_end);
  if (range.is_point()) {
    if (units == 0) return false;
    --units;
    holds = evaluate_compare(compare, store_.live_version(compare.key));
    return true;
  }
  if (!has_resume_key_) compare_found_key_ = false;
  KeyTree::Position at = store_.tree().lower_bound(has_resume_key_ ? ByteView(resume_key_) : range.begin);
  holds = true;
  for (; holds && !at.is_end(); store_.tree().advance_to_live(at)) {
    const Key* key = KeyTree::key_at(at);
    if (range.is_before(key->bytes())) break;
    if (units == 0) {
      has_resume_key_ = true;
      resume_key_.assign(key->bytes());
      return false;
    }
    --units;
    if (key->head->is_tombstone()) continue;
    compare_found_key_ = true;
    holds = evaluate_compare(compare, key->head);
  }
  if (!compare_found_key_) holds = evaluate_compare(compare, nullptr);
  has_resume_key_ = false;
  return true;
}

}  // namespace conclave::keyspace
