// Evaluates the compares of a transaction or the guards of an internal command, in slices of bounded work. It runs
// before the command writes anything, so all conditions see the same state.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "keyspace/commands/internal_command.h"
#include "keyspace/commands/name_owner.h"
#include "keyspace/common/requests.h"
#include "keyspace/store/store.h"
#include "keyspace/tables/tables.h"

namespace conclave::keyspace {

class ConditionEvaluator {
 public:
  ConditionEvaluator(const Store& store, Tables& tables)
      : store_(store), tables_(tables), name_search_(store, tables) {}

  // Call this at the start of every command.
  void reset() {
    next_condition_index_ = 0;
    failed_guard_.reset();
    name_conflict_.reset();
  }

  void begin_txn(const ParsedTxn& program) {
    reached_txns_.clear();
    reached_txns_.push_back(0);
    txn_succeeded_.assign(program.txns.size(), 0);
  }
  // Evaluates the compares of the transaction and of those nested in its chosen branches. Returns false if `units` ran
  // out; call it again to continue.
  [[nodiscard]] bool choose_branches(const ParsedTxn& program, uint32_t& units);
  [[nodiscard]] bool succeeded(uint32_t txn) const { return txn_succeeded_[txn] != 0; }

  // Evaluates guards in order until one fails. Returns false if `units` ran out; call it again to continue.
  [[nodiscard]] bool evaluate_guards(std::span<const Guard> guards, uint32_t& units);
  [[nodiscard]] std::optional<uint32_t> failed_guard() const { return failed_guard_; }
  // It is set if the guard that failed is kNoPlainChild.
  [[nodiscard]] const std::optional<NameConflict>& name_conflict() const { return name_conflict_; }

 private:
  // Returns false if `units` ran out. Otherwise `holds` is the result of the compare.
  [[nodiscard]] bool compare(const Compare& compare, uint32_t& units, bool& holds);

  const Store& store_;
  Tables& tables_;
  NameConflictSearch name_search_;
  std::optional<NameConflict> name_conflict_;
  std::vector<uint32_t> reached_txns_;  // the transactions in the chosen branches, in evaluation order
  std::vector<uint8_t> txn_succeeded_;  // indexed like ParsedTxn::txns
  size_t next_condition_index_ = 0;     // the next index into reached_txns_ or into the guards
  std::optional<uint32_t> failed_guard_;

  // The progress of the current compare, which may scan a range over several slices.
  uint32_t compare_index_ = 0;
  bool compare_found_key_ = false;
  bool has_resume_key_ = false;
  std::string resume_key_;
};

}  // namespace conclave::keyspace
