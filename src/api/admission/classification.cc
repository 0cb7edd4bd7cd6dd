#include "api/admission/classification.h"

#include <algorithm>

#include "api/admission/move_guard.h"
#include "coordination/common/recipe.h"
#include "keyspace/common/digest.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::KeyRange;
using keyspace::Namespace;

// A completion changes its subject, so the state tells whether the claim has had one.
bool is_open_for(const keyspace::Store& store, const keyspace::Completion& completion) {
  const keyspace::Version* const claim = store.live_version(completion.claim);
  if (claim == nullptr || claim->create != completion.token || claim->lease() == 0) return false;
  const keyspace::Version* const subject = store.live_version(completion.subject);
  if (subject != nullptr && subject->mod >= completion.token) return false;
  if (completion.kind == keyspace::Completion::Kind::kTask) return subject != nullptr;
  return is_named_after_lease(completion.claim, LeaseId(claim->lease()));
}

}  // namespace

void Classification::classify(const keyspace::Keyspace& keyspace, CommandKind kind, ByteView canonical,
                              QuotaClass quota_class, const CompletionsInFlight& in_flight) {
  keyspace_ = &keyspace;
  kind_ = kind;
  canonical_ = canonical;
  quota_class_ = quota_class;
  purpose_ = reader_.read({.kind = kind}, canonical);
  completed_claim_ = 0;
  repeats_completion_ = false;
  credits_.clear();
  adds_ = kind == CommandKind::kLeaseGrant || kind == CommandKind::kSessionOpen;
  first_ = closed_ = nullptr;
  grown_.clear();
  if (kind == CommandKind::kPut) {
    put_ = {};
    if (keyspace::parse(canonical, put_) == ErrorId::kNone) note_growth(keyspace.namespaces().of_key(put_.key));
  } else if (kind == CommandKind::kDeleteRange) {
    delete_ = {};
    if (keyspace::parse(canonical, delete_) == ErrorId::kNone)
      note_delete(KeyRange::of(delete_.key, delete_.range_end));
  } else if (kind == CommandKind::kTxn) {
    note_transaction();
    if (is_completion()) confirm_completion(in_flight);
  } else if (kind == CommandKind::kInternal) {
    note_internal_command();
  }
}

Growth Classification::growth(const Namespace* only) const {
  if (!adds_) return {};
  const GrowthScope scope{.keyspace = *keyspace_, .only = only, .in_flight = credits_in_flight_, .taken = credits_};
  switch (kind_) {
    case CommandKind::kPut:
      return estimate_growth(scope, put_);
    case CommandKind::kTxn:
      return estimate_growth(scope, reader_.transaction());
    case CommandKind::kInternal:
      return estimate_growth(scope, internal_);
    case CommandKind::kSessionOpen:
      return {.bytes = static_cast<int64_t>(canonical_.size() + keyspace::kLeaseOverheadBytes)};
    default:
      return {.bytes = keyspace::kLeaseOverheadBytes};
  }
}

std::vector<std::string> Classification::kept_keys() const {
  std::vector<std::string> keys;
  if (kind_ == CommandKind::kPut && put_.ignore_value) keys.emplace_back(put_.key);
  if (kind_ != CommandKind::kTxn) return keys;
  for (const keyspace::PutRequest& put : reader_.transaction().puts) {
    if (put.ignore_value) keys.emplace_back(put.key);
  }
  return keys;
}

const Namespace* Classification::moving_namespace() const {
  if (keyspace_->namespaces().blocked_by_moves().empty()) return nullptr;
  switch (kind_) {
    case CommandKind::kPut:
      return move_against(*keyspace_, put_);
    case CommandKind::kDeleteRange:
      return move_against(*keyspace_, delete_);
    case CommandKind::kTxn:
      return move_against(*keyspace_, reader_.transaction());
    case CommandKind::kInternal:
      return move_against(*keyspace_, internal_);
    default:
      return nullptr;
  }
}

void Classification::confirm_completion(const CompletionsInFlight& in_flight) {
  const keyspace::Completion& completion = reader_.completion();
  const CompletionsInFlight::ClaimId claim =
      keyspace::hash_bytes(completion.claim, static_cast<uint64_t>(completion.token)) | 1U;
  const bool is_open = is_open_for(keyspace_->store(), completion);
  repeats_completion_ = is_open && in_flight.contains(claim);
  if (is_open && !repeats_completion_) {
    completed_claim_ = claim;
  } else {
    purpose_ = keyspace::Purpose::kOther;
  }
}

void Classification::note_transaction() {
  const keyspace::ParsedTxn& program = reader_.transaction();
  const keyspace::Namespaces& namespaces = keyspace_->namespaces();
  for (const keyspace::PutRequest& put : program.puts) note_growth(namespaces.of_key(put.key));
  for (const keyspace::DeleteRangeRequest& request : program.deletes)
    note_delete(KeyRange::of(request.key, request.range_end));
  for (const keyspace::RangeRequest& range : program.ranges) {
    const Namespace* const space = namespaces.of_key(range.key);
    note_first(space);
    if (space != nullptr && space->is_closed) closed_ = space;
  }
}

void Classification::note_internal_command() {
  using enum keyspace::InternalOperation::Kind;
  if (keyspace::decode(canonical_, internal_) != ErrorId::kNone) return;
  bool deletes_leased_key = false;
  for (const keyspace::InternalOperation& operation : internal_.operations) {
    if (operation.kind == kPut) {
      note_growth(keyspace_->namespaces().of_key(operation.key));
    } else if (operation.kind == kRecordPut || operation.kind == kRecordPutWithRevision) {
      note_growth(keyspace_->namespaces().of_record(operation.key));
    } else if (operation.kind == kLeaseGrant) {
      adds_ = true;
    } else if (operation.kind == kDelete) {
      const KeyRange range = KeyRange::of(operation.key, operation.range_end);
      note_delete(range);
      const keyspace::Version* const head = range.is_point() ? keyspace_->store().live_version(range.begin) : nullptr;
      deletes_leased_key = deletes_leased_key || (head != nullptr && head->lease() != 0);
    }
  }
  if (quota_class_ == QuotaClass::kDecision) {
    const auto put = std::ranges::find(internal_.operations, kPut, &keyspace::InternalOperation::kind);
    // The owner of the key pays. Without a key, the leader only notes what it could not do, as under a full quota.
    adds_ = put != internal_.operations.end();
    if (adds_) first_ = keyspace_->namespaces().of_key(put->key);
    if (!adds_) grown_.clear();
  }
  if (!is_release()) return;
  // The end of a task or a term passes a closed namespace, but the deletion of a waiting task does not.
  if (adds_ || deletes_leased_key) closed_ = nullptr;
  adds_ = false;
  grown_.clear();
}

void Classification::note_growth(const Namespace* space) {
  adds_ = true;
  if (space == nullptr) return;
  note_first(space);
  if (std::ranges::find(grown_, space) == grown_.end()) grown_.push_back(space);
  if (space->is_closed) closed_ = space;
}

void Classification::note_delete(const KeyRange& range) {
  const keyspace::Namespaces& namespaces = keyspace_->namespaces();
  const Namespace* const space = namespaces.of_key(range.begin);
  note_first(space);
  if (!namespaces.has_closed()) return;
  if (range.is_point()) {
    const keyspace::Version* const head = keyspace_->store().live_version(range.begin);
    if (space != nullptr && space->is_closed && head != nullptr && !head->is_in_line()) closed_ = space;
    return;
  }
  for (const auto& [name, each] : namespaces.all()) {
    if (each.is_closed && (&each == space || range.contains(each.prefix))) closed_ = &each;
  }
}

void Classification::note_first(const Namespace* space) {
  if (first_ == nullptr) first_ = space;
}

}  // namespace conclave::api
