#include "api/admission/move_guard.h"

#include <algorithm>
#include <span>
#include <vector>

#include "keyspace/commands/claim_order.h"
#include "keyspace/commands/purpose.h"

namespace conclave::api {
namespace {

using keyspace::KeyRange;
using keyspace::MoveState;
using keyspace::Namespace;

bool overlaps(const KeyRange& range, const keyspace::OwnedRange& owned) {
  return !owned.has_records && range.begin < owned.end && !range.is_before(owned.begin);
}

// Follows the writes of one command, with the claims that guard each.
class WriteWalk {
 public:
  explicit WriteWalk(const keyspace::Keyspace& keyspace) : keyspace_(keyspace), namespaces_(keyspace.namespaces()) {}

  [[nodiscard]] const Namespace* contradicted() const { return contradicted_; }

  void put(ByteView key, bool has_lease) {
    const Namespace* const space = namespaces_.of_key(key);
    write(space, is_guarded_in(space) && (!has_lease || std::ranges::find(claims_, key) != claims_.end()));
  }

  void put(const keyspace::PutRequest& request) {
    put(request.key, request.lease != 0);
    const Namespace* const space = namespaces_.of_key(request.key);
    if (request.lease != 0 || request.ignore_lease || space == nullptr || !space->move.is_draining()) return;
    // A claim without a lease would hold up the move for ever.
    const keyspace::Version* const head = keyspace_.store().live_version(request.key);
    if (head != nullptr && may_be_claim(keyspace_.store(), keyspace_.tables(), *head)) write(space, false);
  }

  void erase(const KeyRange& range) {
    if (range.is_point()) {
      const Namespace* const space = namespaces_.of_key(range.begin);
      const keyspace::Version* const head = keyspace_.store().live_version(range.begin);
      return erase_in(space, space != nullptr && space->move.is_draining() && (head == nullptr || head->is_in_line()));
    }
    for (const auto& [id, space] : namespaces_.blocked_by_moves()) {
      // There may be hundreds that have moved, and their ranges take time to list.
      if (space->move.state == MoveState::kMoved) continue;
      const auto is_reached = [&range](const keyspace::OwnedRange& owned) { return overlaps(range, owned); };
      if (std::ranges::any_of(ranges_of(*space), is_reached)) erase_in(space, false);
    }
  }

  void transaction(const keyspace::ParsedTxn& program, const keyspace::TxnNode& node) {  // NOLINT(misc-no-recursion)
    const size_t outer_claims = claims_.size();
    branch(program, node.failure);
    for (const keyspace::Compare& compare :
         std::span(program.compares).subspan(node.compares.begin, node.compares.size())) {
      // The guard would fail in the later states, but the client is better told that the namespace is closed.
      const Namespace* const space = namespaces_.of_key(compare.key);
      if (space != nullptr && space->move.is_draining()) add_guard(compare);
    }
    branch(program, node.success);
    claims_.resize(outer_claims);
  }

  void internal_command(const keyspace::InternalCommand& command) {
    using enum keyspace::InternalOperation::Kind;
    for (const keyspace::Guard& guard : command.guards) {
      if (guard.kind == keyspace::Guard::Kind::kCompare) add_guard(guard.compare);
      // Only the move's own commands require the namespace's record.
      if (guard.kind == keyspace::Guard::Kind::kRecordVersion &&
          guard.key.starts_with(keyspace::kNamespaceRecordPrefix))
        return;
    }
    for (const keyspace::InternalOperation& operation : command.operations) {
      if (operation.kind == kPut) {
        put(operation.key, operation.lease.is_set());
      } else if (operation.kind == kDelete && !operation.lease.is_set()) {
        erase(KeyRange::of(operation.key, operation.range_end));
      } else if (operation.kind == kRecordPut || operation.kind == kRecordPutWithRevision) {
        const Namespace* const space = namespaces_.of_record(operation.key);
        write(space, is_guarded_in(space));
      } else if (operation.kind == kRecordDelete) {
        const keyspace::Record* const record = keyspace_.system_record(operation.key);
        erase_in(namespaces_.of_record(operation.key), record == nullptr || record->lease.is_set());
      }
    }
  }

 private:
  // A guard on a claim that is gone fails when it is applied. It passes here, so that a retry learns its outcome.
  void add_guard(const keyspace::Compare& compare) {
    if (!keyspace::requires_token(compare) && !keyspace::requires_lease(compare)) return;
    const keyspace::Version* const head = keyspace_.store().live_version(compare.key);
    if (head == nullptr || head->is_in_line()) claims_.push_back(compare.key);
  }
  [[nodiscard]] bool is_guarded_in(const Namespace* space) const {
    return std::ranges::any_of(claims_, [&](ByteView claim) { return namespaces_.of_key(claim) == space; });
  }
  void write(const Namespace* space, bool is_allowed) {
    if (space != nullptr && space->move.blocks_writes() && !is_allowed) contradicted_ = space;
  }
  void erase_in(const Namespace* space, bool gives_back) {
    if (space != nullptr) write(space, gives_back || space->move.state == MoveState::kMoved || is_guarded_in(space));
  }
  void branch(const keyspace::ParsedTxn& program, const keyspace::IndexRange& chosen) {  // NOLINT(misc-no-recursion)
    for (const auto [kind, at] : std::span(program.operations).subspan(chosen.begin, chosen.size())) {
      if (kind == keyspace::OperationKind::kPut) put(program.puts[at]);
      if (kind == keyspace::OperationKind::kTxn) transaction(program, program.txns[at]);
      if (kind == keyspace::OperationKind::kDelete)
        erase(KeyRange::of(program.deletes[at].key, program.deletes[at].range_end));
    }
  }

  const keyspace::Keyspace& keyspace_;
  const keyspace::Namespaces& namespaces_;
  std::vector<ByteView> claims_;
  const Namespace* contradicted_ = nullptr;
};

}  // namespace

const Namespace* move_against(const keyspace::Keyspace& keyspace, const keyspace::PutRequest& put) {
  WriteWalk walk(keyspace);
  walk.put(put);
  return walk.contradicted();
}

const Namespace* move_against(const keyspace::Keyspace& keyspace, const keyspace::DeleteRangeRequest& request) {
  WriteWalk walk(keyspace);
  walk.erase(KeyRange::of(request.key, request.range_end));
  return walk.contradicted();
}

const Namespace* move_against(const keyspace::Keyspace& keyspace, const keyspace::ParsedTxn& transaction) {
  WriteWalk walk(keyspace);
  if (!transaction.txns.empty()) walk.transaction(transaction, transaction.txns.front());
  return walk.contradicted();
}

const Namespace* move_against(const keyspace::Keyspace& keyspace, const keyspace::InternalCommand& command) {
  WriteWalk walk(keyspace);
  walk.internal_command(command);
  return walk.contradicted();
}

}  // namespace conclave::api
