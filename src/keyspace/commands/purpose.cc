#include "keyspace/commands/purpose.h"

#include <algorithm>
#include <optional>
#include <span>

#include "base/key_layout.h"
#include "keyspace/store/store.h"
#include "keyspace/tables/namespaces.h"

namespace conclave::keyspace {
namespace {

// ---- Transactions ----

std::span<const Operation> success_of(const ParsedTxn& program, const TxnNode& node) {
  return std::span(program.operations).subspan(node.success.begin, node.success.size());
}

// Our libraries nest the caller's transaction in the one that guards it.
const TxnNode* nested_in(const ParsedTxn& program, const TxnNode& node) {
  const std::span<const Operation> success = success_of(program, node);
  const auto found = std::ranges::find(success, OperationKind::kTxn, &Operation::kind);
  return found == success.end() ? nullptr : &program.txns[found->at];
}

// Returns the transaction whose success has all the puts, if only successes lead to it.
const TxnNode* node_with_all_puts(const ParsedTxn& program) {
  for (const TxnNode* node = &program.txns.front(); node != nullptr; node = nested_in(program, *node)) {
    const auto puts = std::ranges::count(success_of(program, *node), OperationKind::kPut, &Operation::kind);
    if (puts > 0) return static_cast<size_t>(puts) == program.puts.size() ? node : nullptr;
  }
  return nullptr;
}

bool is_small(const ParsedTxn& program) {
  uint64_t bytes = 0;
  for (const PutRequest& put : program.puts) bytes += Store::live_bytes_of(put.key.size(), put.value.size());
  return bytes <= kCompletionPutBytesMax &&
         std::ranges::all_of(program.ranges, [](const RangeRequest& range) { return range.range_end.empty(); });
}

std::optional<Completion> completion_under(const Compare& guard, const ParsedTxn& program, const TxnNode& writer) {
  const auto completion = [&guard](Completion::Kind kind, ByteView subject) {
    return Completion{.kind = kind, .claim = guard.key, .token = guard.expected_number(), .subject = subject};
  };
  if (guard.key.starts_with(kOwnershipKeyPrefix)) {
    const ByteView task = guard.key.substr(kOwnershipKeyPrefix.size());
    for (const auto [kind, at] : success_of(program, writer)) {
      if (kind == OperationKind::kDelete && program.deletes[at].key == task && program.deletes[at].range_end.empty())
        return completion(Completion::Kind::kTask, task);
    }
    return std::nullopt;
  }
  const ByteView lock = guard.key.substr(0, guard.key.rfind('/'));
  for (const PutRequest& put : program.puts) {
    if (put.key.starts_with(lock) && put.key.substr(lock.size()) == kPeriodRecordSuffix)
      return completion(Completion::Kind::kPeriod, put.key);
  }
  return std::nullopt;
}

std::optional<Completion> completion_of(const ParsedTxn& program) {
  const TxnNode* const writer = node_with_all_puts(program);
  if (writer == nullptr || !is_small(program)) return std::nullopt;
  for (const TxnNode* node = &program.txns.front();; node = nested_in(program, *node)) {
    for (const Compare& guard : std::span(program.compares).subspan(node->compares.begin, node->compares.size())) {
      if (!requires_token(guard)) continue;
      if (const std::optional<Completion> completion = completion_under(guard, program, *writer)) return completion;
    }
    if (node == writer) return std::nullopt;
  }
}

// ---- Internal commands ----

struct Outline {
  bool adds = false;
  bool deletes_key = false;
};

// Most commands need no more than this, which is far cheaper than decoding them.
Outline outline_of(ByteView body) {
  using enum InternalOperation::Kind;
  ByteReader reader(body);
  for (uint64_t guards = reader.varint(); guards > 0 && reader.ok(); --guards) {
    (void)reader.fixed<uint8_t>();
    (void)reader.sized();
    (void)reader.varint();
  }
  Outline outline;
  for (uint64_t operations = reader.varint(); operations > 0 && reader.ok(); --operations) {
    const auto kind = static_cast<InternalOperation::Kind>(reader.fixed<uint8_t>());
    if (kind == kDelete) {
      outline.deletes_key = true;
    } else if (kind != kRecordDelete && kind != kLeaseRevoke) {
      outline.adds = true;
    }
    (void)reader.fixed<uint8_t>();
    (void)reader.sized();
    (void)reader.sized();
    (void)reader.sized();
    (void)reader.varint();
    (void)reader.varint();
  }
  return reader.finished() ? outline : Outline{.adds = true};
}

bool ends_what_it_requires(const InternalCommand& command, const Guard& guard) {
  if (guard.kind != Guard::Kind::kCompare || !(requires_token(guard.compare) || requires_lease(guard.compare)))
    return false;
  return std::ranges::any_of(command.operations, [&guard](const InternalOperation& operation) {
    return operation.kind == InternalOperation::Kind::kDelete && operation.key == guard.compare.key;
  });
}

}  // namespace

bool requires_token(const Compare& compare) {
  return compare.target == CompareTarget::kCreate && compare.result == CompareResult::kEqual &&
         compare.range_end.empty() && compare.expected_number() > 0;
}

bool requires_lease(const Compare& compare) {
  return compare.target == CompareTarget::kLease && compare.result == CompareResult::kEqual &&
         compare.range_end.empty() && compare.expected_number() != 0;
}

Purpose PurposeReader::read(const CommandHeader& header, ByteView body) {
  switch (header.kind) {
    case CommandKind::kDeleteRange:
    case CommandKind::kCompact:
    case CommandKind::kLeaseRevoke:
    case CommandKind::kLeaseExpire:
      return Purpose::kRelease;
    case CommandKind::kTxn:
      return read_transaction(body);
    case CommandKind::kInternal:
      return read_internal_command(header, body);
    case CommandKind::kPut:
    case CommandKind::kLeaseGrant:
    case CommandKind::kSessionOpen:
      break;
  }
  return Purpose::kOther;
}

Purpose PurposeReader::read_transaction(ByteView body) {
  if (parse(body, transaction_) != ErrorId::kNone) transaction_.clear();
  if (transaction_.puts.empty()) return transaction_.deletes.empty() ? Purpose::kOther : Purpose::kRelease;
  if (body.size() > kCompletionRequestBytesMax) return Purpose::kOther;
  const std::optional<Completion> completion = completion_of(transaction_);
  if (!completion) return Purpose::kOther;
  completion_ = *completion;
  return Purpose::kCompletion;
}

Purpose PurposeReader::read_internal_command(const CommandHeader& header, ByteView body) {
  const Outline outline = outline_of(body);
  if (!outline.adds) return Purpose::kRelease;
  // The leader's decisions carry a term. Those that write build on each other, so none may overtake another.
  if (!outline.deletes_key || header.term != Term() || decode(body, internal_) != ErrorId::kNone)
    return Purpose::kOther;
  const auto is_ended = [this](const Guard& guard) { return ends_what_it_requires(internal_, guard); };
  return std::ranges::any_of(internal_.guards, is_ended) ? Purpose::kRelease : Purpose::kOther;
}

}  // namespace conclave::keyspace
