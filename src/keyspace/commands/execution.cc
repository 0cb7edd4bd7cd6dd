#include "keyspace/commands/execution.h"

#include <algorithm>
#include <set>

#include "base/assert.h"
#include "base/mark.h"
#include "keyspace/commands/claim_order.h"
#include "keyspace/commands/validate.h"
#include "keyspace/common/wire.h"
#include "keyspace/tables/clearance.h"
#include "keyspace/tables/feature_record.h"
#include "keyspace/tables/moved_claim_record.h"

namespace conclave::keyspace {
namespace {

// The work units for looking up and removing a lease that is not in the CPU cache. One key costs one unit.
constexpr uint32_t kWorkUnitsPerLease = 3;
constexpr size_t kReusedEventsMax = 4096;

}  // namespace

void Execution::begin(LogIndex index, Term term, const SharedBytes& command) {
  ASSERT(stage_ == Stage::kDone);
  command_bytes_ = command;
  reply_.index = index;
  reply_.error = ErrorId::kNone;
  reply_.body.clear();
  if (reply_.body.capacity() > kReusedResponseBytesMax) std::string().swap(reply_.body);
  reply_.failed_guard = 0;
  name_conflict_.reset();
  effects_.revision_before = Revision(store_.visible_revision());
  effects_.events.clear();
  if (effects_.events.capacity() > kReusedEventsMax) effects_.events.shrink_to_fit();
  effects_.records.clear();
  effects_.leases_started.clear();
  effects_.leases_ended.clear();
  if (!decode_command(command_bytes_.view(), command_)) {
    command_.header = reply_.header = {};
    REACHED(keyspace_command_unknown);
    finish(ErrorId::kUnknownCommand);
    return;
  }
  reply_.header = command_.header;
  reply_.header.lease_keys.reset();  // the reply outlives the command's bytes
  builds_response_ = !response_options_.origin.is_set() || (command_.header.origin == response_options_.origin &&
                                                            command_.header.boot == response_options_.boot);
  response_too_large_ = false;
  write_revision_ = store_.visible_revision() + 1;
  first_event_ordinal_ = store_.events_end();
  condition_evaluator_.reset();
  operation_index_ = 0;
  operation_started_ = false;
  deleted_count_ = 0;
  has_resume_key_ = false;
  txn_frames_.clear();
  pending_lease_exists_.clear();
  record_operation_indexes_.clear();
  tables_.begin_command();
  stage_ = Stage::kEvaluateConditions;
  ErrorId error = prepare(term);
  if (error != ErrorId::kNone) finish(error);
}

ErrorId Execution::prepare(Term term) {
  // If a leader created the command for one term and it was logged in another, it has no effect, not even on its
  // session (docs/internals/safety.md, rule 6).
  if (command_.header.term != Term() && command_.header.term != term) {
    REACHED(keyspace_past_term);
    return ErrorId::kPastTerm;
  }
  if (command_.header.session.is_set()) {
    const Session* session = nullptr;
    ErrorId error = prepare_session(session);
    if (error != ErrorId::kNone) return error;
  }
  // A command without an origin comes from the replica itself (a lease expiry, for example) and needs no permission.
  if (command_.header.origin.is_set() && command_.header.rules_version != tables_.rules_version() &&
      command_.header.rules_version != kAnyRulesVersion) {
    REACHED(access_rules_changed_before_apply);
    return ErrorId::kAuthOldRevision;
  }
  const ErrorId error = prepare_body();
  return error == ErrorId::kNone && command_.header.lease_keys ? check_lease_permissions() : error;
}

// Checks the leases' keys again. The proposer may not have known a lease, or the lease may have gained keys since.
ErrorId Execution::check_lease_permissions() const {
  std::set<LeaseId> leases;
  for (const PutRequest& put : parsed_txn_.puts) leases.emplace(put.lease);
  if (command_.header.kind == CommandKind::kLeaseRevoke) leases.insert(internal_command_.operations.front().lease);
  if (leases.empty()) return ErrorId::kNone;
  const std::optional<KeySet> keys = KeySet::decode(*command_.header.lease_keys);
  if (!keys) return ErrorId::kMalformed;
  for (const LeaseId lease : leases) {
    const bool passes_owner =
        !command_.header.owner.is_set() || passes_lease_owner(tables_, lease, command_.header.owner, *keys);
    if (passes_owner && may_use_lease(tables_, lease, command_.header.user, *keys)) continue;
    REACHED(access_lease_changed_before_apply);
    return ErrorId::kAuthOldRevision;
  }
  return ErrorId::kNone;
}

ErrorId Execution::prepare_session(const Session*& session) const {
  session = tables_.session(command_.header.session);
  if (session == nullptr) return ErrorId::kSessionExpired;
  if (command_.header.incarnation < session->incarnation) {
    REACHED(keyspace_stale_incarnation);
    return ErrorId::kStaleIncarnation;
  }
  return session->was_applied(command_.header.sequence) ? ErrorId::kAlreadyApplied : ErrorId::kNone;
}

ErrorId Execution::prepare_body() {
  body_kind_ = BodyKind::kSingle;
  parsed_txn_.clear();
  internal_command_.clear();
  ErrorId error = ErrorId::kNone;
  auto single = [this](OperationKind kind) { parsed_txn_.operations.push_back({kind, 0}); };
  auto internal = [this](InternalOperation operation) {
    body_kind_ = BodyKind::kInternal;
    internal_command_.operations.push_back(operation);
  };
  switch (command_.header.kind) {
    case CommandKind::kPut:
      single(OperationKind::kPut);
      return parse_and_validate(command_.body, parsed_txn_.puts.emplace_back());
    case CommandKind::kDeleteRange:
      single(OperationKind::kDelete);
      return parse_and_validate(command_.body, parsed_txn_.deletes.emplace_back());
    case CommandKind::kTxn:
      body_kind_ = BodyKind::kTxn;
      error = parse_and_validate(command_.body, parsed_txn_);
      if (error == ErrorId::kNone) condition_evaluator_.begin_txn(parsed_txn_);
      return error;
    case CommandKind::kCompact: {
      CompactionRequest request;
      error = parse(command_.body, request);
      if (error != ErrorId::kNone) return error;
      if (request.revision <= store_.compaction_revision()) return ErrorId::kCompacted;
      if (request.revision > store_.visible_revision()) return ErrorId::kFutureRevision;
      store_.set_compaction_revision(request.revision);
      return ErrorId::kNone;
    }
    case CommandKind::kLeaseGrant: {
      LeaseGrantRequest request;
      error = parse(command_.body, request);
      if (error != ErrorId::kNone) return error;
      if (!command_.header.lease.is_set()) return ErrorId::kMalformed;
      internal({.kind = InternalOperation::Kind::kLeaseGrant,
                .lease = command_.header.lease,
                .milliseconds = command_.header.ttl_ms});
      if (command_.header.owner.is_set()) {
        owner_record_key_ = owner_record_key(command_.header.owner, command_.header.lease, false);
        internal({.kind = InternalOperation::Kind::kRecordPut,
                  .key = owner_record_key_,
                  .value = kOwnerRecordValue,
                  .lease = command_.header.lease});
      }
      if (builds_response_) {
        append_int64_field(reply_.body, 2, command_.header.lease.value());
        append_int64_field(reply_.body, 3, command_.header.ttl_ms / 1000);
      }
      return ErrorId::kNone;
    }
    case CommandKind::kLeaseRevoke: {
      LeaseRevokeRequest request;
      error = parse(command_.body, request);
      if (error != ErrorId::kNone) return error;
      if (request.id == 0) return ErrorId::kLeaseNotFound;
      internal({.kind = InternalOperation::Kind::kLeaseRevoke, .lease = LeaseId(request.id)});
      return ErrorId::kNone;
    }
    case CommandKind::kLeaseExpire: {
      std::vector<LeaseId> leases;
      if (!decode_expire(command_.body, leases)) return ErrorId::kMalformed;
      body_kind_ = BodyKind::kExpire;
      for (LeaseId lease : leases) {
        internal_command_.operations.push_back({.kind = InternalOperation::Kind::kLeaseRevoke, .lease = lease});
      }
      return ErrorId::kNone;
    }
    case CommandKind::kSessionOpen: {
      SessionOpen open;
      if (!decode(command_.body, open)) return ErrorId::kMalformed;
      const Session* known = tables_.session(open.session);
      if (known != nullptr) {
        // A retry with the same secret and lease succeeds. Otherwise the id belongs to another client's session.
        bool same =
            ByteView(known->secret_hash.data(), kSecretHashBytes) == open.secret_hash && known->lease == open.lease;
        return same ? ErrorId::kNone : ErrorId::kSessionExists;
      }
      if (tables_.lease(open.lease) != nullptr) return ErrorId::kLeaseExists;
      tables_.grant(open.lease, open.ttl_ms);
      effects_.leases_started.push_back(open.lease);
      Session session;
      session.id = open.session;
      session.lease = open.lease;
      std::copy(open.secret_hash.begin(), open.secret_hash.end(), session.secret_hash.begin());
      session.description = std::string(open.description);
      tables_.open_session(std::move(session));
      if (command_.header.user != 0) {
        std::string key = session_user_key(open.session);
        tables_.put_record(key, encode_number_record(command_.header.user), open.lease, reply_.index);
        effects_.records.push_back({.key = std::move(key)});
      }
      if (command_.header.owner.is_set()) {
        std::string key = owner_record_key(command_.header.owner, open.lease, true);
        tables_.put_record(key, kOwnerRecordValue, open.lease, reply_.index);
        effects_.records.push_back({.key = std::move(key)});
      }
      return ErrorId::kNone;
    }
    case CommandKind::kInternal:
      body_kind_ = BodyKind::kInternal;
      return decode(command_.body, internal_command_);
  }
  return ErrorId::kUnknownCommand;
}

bool Execution::run(uint32_t& units) {
  while (stage_ != Stage::kDone) {
    switch (stage_) {
      case Stage::kEvaluateConditions:
        if (!evaluate_conditions(units)) return false;
        break;
      case Stage::kCheck: {
        ErrorId error = ErrorId::kNone;
        if (!check(units, error)) return false;
        if (error == ErrorId::kNone) error = adopt_key_as_claim();
        if (error != ErrorId::kNone) {
          finish(error);
          break;
        }
        operation_index_ = 0;
        txn_frames_.clear();
        if (body_kind_ == BodyKind::kTxn) open_txn_frame(0);
        stage_ = Stage::kExecute;
        break;
      }
      case Stage::kExecute:
        if (!execute(units)) return false;
        publish();
        break;
      case Stage::kCleanKeys:
        if (!clean_keys(units)) return false;
        next_lease_to_clean_ = 0;
        stage_ = Stage::kCleanLeases;
        break;
      case Stage::kCleanLeases:
        if (!clean_leases(units)) return false;
        stage_ = Stage::kCountNamespaces;
        break;
      case Stage::kCountNamespaces:
        if (!namespace_count_.run(store_, tables_, units)) return false;
        finish(ErrorId::kNone);
        if (response_too_large_) reply_.error = ErrorId::kAppliedButResponseTooLarge;
        break;
      case Stage::kDone:
        break;
    }
  }
  return true;
}

// Completes the command. A failed command changes nothing except possibly its session's incarnation.
void Execution::finish(ErrorId error) {
  stage_ = Stage::kDone;
  tables_.commit();
  reply_.error = error;
  reply_.revision = Revision(store_.visible_revision());
  if (error != ErrorId::kNone) {
    reply_.body.clear();
    if (error == ErrorId::kAuthOldRevision && builds_response_) reply_.body.assign(command_.body);
    if (name_conflict_) {
      REACHED(keyspace_name_conflict);
      reply_.body.assign(name_conflict_->key);
      reply_.owner_size = static_cast<uint32_t>(name_conflict_->owner.size());
    }
    if (command_.header.session.is_set() && error != ErrorId::kPastTerm) {
      // A failed command does not use up its sequence number, but a newer incarnation is still recorded.
      Session* session = tables_.session(command_.header.session);
      if (session != nullptr && command_.header.incarnation > session->incarnation) {
        tables_.update_session(*session, command_.header.incarnation, std::nullopt);
      }
    }
  }
  command_bytes_ = {};
}

// Makes all of the command's changes visible.
void Execution::publish() {
  for (size_t at : record_operation_indexes_) {
    const InternalOperation& operation = internal_command_.operations[at];
    std::string key(operation.key);
    bool deleted = operation.kind == InternalOperation::Kind::kRecordDelete;
    const bool may_protect_claims = operation.key == kFeatureLevelRecordKey && !are_claims_protected(tables_);
    if (deleted) {
      tables_.erase_record(operation.key);
    } else if (operation.kind == InternalOperation::Kind::kRecordPutWithRevision) {
      std::string value(operation.value);
      ByteWriter(value).varint(static_cast<uint64_t>(store_.written_revision()));
      tables_.put_record(operation.key, value, operation.lease, reply_.index);
    } else {
      tables_.put_record(operation.key, operation.value, operation.lease, reply_.index);
    }
    effects_.records.push_back({std::move(key), deleted});
    // The leader cannot add this record to its command: an old server must be able to decode the rise, and then stop.
    if (may_protect_claims && are_claims_protected(tables_) && !tables_.leases().empty()) {
      const auto revision = static_cast<uint64_t>(store_.written_revision());
      tables_.put_record(kMovedClaimsSinceRecordKey, encode_number_record(revision), {}, reply_.index);
      effects_.records.push_back({.key = std::string(kMovedClaimsSinceRecordKey)});
    }
  }
  if (command_.header.session.is_set()) {
    Session* session = tables_.session(command_.header.session);
    // The command may have ended its own session.
    if (session != nullptr) tables_.update_session(*session, command_.header.incarnation, command_.header.sequence);
  }
  store_.publish(store_.written_revision());
  tables_.commit();
  effects_.events.reserve(store_.events_end() - first_event_ordinal_);
  stage_ = Stage::kCleanKeys;
}

// Evaluates the compares and guards, then moves on to the checks. Returns false if `units` ran out.

bool Execution::evaluate_conditions(uint32_t& units) {
  if (body_kind_ == BodyKind::kTxn) {
    if (!condition_evaluator_.choose_branches(parsed_txn_, units)) return false;
    const TxnNode& root = parsed_txn_.txns[0];
    const IndexRange& chosen = condition_evaluator_.succeeded(0) ? root.success : root.failure;
    txn_frames_.push_back({.txn = 0, .next = chosen.begin, .end = chosen.end});
  } else if (!internal_command_.guards.empty()) {
    if (!condition_evaluator_.evaluate_guards(internal_command_.guards, units)) return false;
    if (const std::optional<uint32_t> failed = condition_evaluator_.failed_guard()) {
      reply_.failed_guard = *failed;
      name_conflict_ = condition_evaluator_.name_conflict();
      finish(name_conflict_ ? name_conflict_->error : ErrorId::kGuardFailed);
      return true;
    }
  }
  stage_ = Stage::kCheck;
  return true;
}

// ---- Checks: find any error in the chosen branches before anything is written.

bool Execution::check(uint32_t& units, ErrorId& error) {
  error = ErrorId::kNone;
  if (body_kind_ == BodyKind::kSingle) {
    return parsed_txn_.operations.empty() || check_operation(parsed_txn_.operations[0], units, error);
  }
  if (body_kind_ != BodyKind::kTxn) {
    for (; operation_index_ < internal_command_.operations.size() && error == ErrorId::kNone; ++operation_index_) {
      if (units == 0) return false;
      --units;
      if (body_kind_ == BodyKind::kInternal) error = check_internal(internal_command_.operations[operation_index_]);
    }
    return true;
  }
  while (!txn_frames_.empty() && error == ErrorId::kNone) {
    TxnFrame& frame = txn_frames_.back();
    if (frame.next == frame.end) {
      txn_frames_.pop_back();
      continue;
    }
    // The unit is charged afterwards, so that the check of a range makes progress with a budget of one.
    if (units == 0) return false;
    const Operation& operation = parsed_txn_.operations[frame.next];
    if (!check_operation(operation, units, error)) return false;
    units -= std::min<uint32_t>(units, 1);
    ++frame.next;
    if (operation.kind == OperationKind::kTxn) {
      const TxnNode& node = parsed_txn_.txns[operation.at];
      const IndexRange& chosen = condition_evaluator_.succeeded(operation.at) ? node.success : node.failure;
      txn_frames_.push_back({.txn = operation.at, .next = chosen.begin, .end = chosen.end});
    }
  }
  return true;
}

// Returns false if `units` ran out.
bool Execution::check_operation(const Operation& operation, uint32_t& units, ErrorId& error) {
  switch (operation.kind) {
    case OperationKind::kPut:
      error = check_put(parsed_txn_.puts[operation.at]);
      break;
    case OperationKind::kRange:
      error = check_range(parsed_txn_.ranges[operation.at]);
      break;
    case OperationKind::kDelete: {
      const DeleteRangeRequest& request = parsed_txn_.deletes[operation.at];
      if (!name_search_.check_delete(KeyRange::of(request.key, request.range_end), units, name_conflict_)) return false;
      if (name_conflict_) error = name_conflict_->error;
      break;
    }
    case OperationKind::kNone:
    case OperationKind::kTxn:
      break;
  }
  return true;
}

ErrorId Execution::check_put(const PutRequest& put) {
  if (put.lease != 0 && tables_.lease(LeaseId(put.lease)) == nullptr) return ErrorId::kLeaseNotFound;
  const auto refuse = [&](ErrorId error) {
    name_conflict_ = {.error = error, .key = put.key, .owner = put.key.substr(0, put.key.rfind('/'))};
    return error;
  };
  if (jumps_line_of_claims(store_, tables_, put)) return refuse(ErrorId::kKeyWouldTakeLock);
  if (alters_claim(store_, tables_, put)) return refuse(ErrorId::kPutWouldAlterClaim);
  const bool is_single = body_kind_ == BodyKind::kSingle;
  if (is_single) store_.tree().find(put.key, single_put_path_);
  const bool needs_key = put.ignore_value || put.ignore_lease;
  if (!needs_key && !may_refuse_puts(tables_)) return ErrorId::kNone;
  const Key* const key = is_single ? single_put_path_.key() : store_.tree().find(put.key);
  const Version* const old = key == nullptr || key->head->is_tombstone() ? nullptr : key->head;
  if (needs_key && old == nullptr) return ErrorId::kKeyNotFound;
  name_conflict_ = conflict_of_put(tables_, put, old, parsed_txn_);
  return name_conflict_ ? name_conflict_->error : ErrorId::kNone;
}

// Handles an existing key that etcd's recipe will take for its claim. It may write, so it must be the last check.
ErrorId Execution::adopt_key_as_claim() {
  if (body_kind_ != BodyKind::kTxn || condition_evaluator_.succeeded(0)) return ErrorId::kNone;
  const Version* const found = key_taken_for_claim(store_, tables_, parsed_txn_);
  if (found == nullptr) return ErrorId::kNone;
  // Newer claims may have been granted past it.
  if (!found->is_in_line()) return ErrorId::kKeyIsNoClaim;
  record_moved_claim(found->key->bytes());
  return ErrorId::kNone;
}

ErrorId Execution::check_range(const RangeRequest& range) const {
  if (range.revision > store_.visible_revision()) return ErrorId::kFutureRevision;
  if (range.revision > 0 && range.revision < store_.compaction_revision()) return ErrorId::kCompacted;
  return ErrorId::kNone;
}

bool Execution::lease_exists(LeaseId id) const {
  auto changed = pending_lease_exists_.find(id);
  return changed != pending_lease_exists_.end() ? changed->second : tables_.lease(id) != nullptr;
}

ErrorId Execution::check_internal(const InternalOperation& operation) {
  switch (operation.kind) {
    case InternalOperation::Kind::kPut:
      if (operation.lease.is_set() && !lease_exists(operation.lease)) return ErrorId::kLeaseNotFound;
      if (operation.ignore_value && store_.live_version(operation.key) == nullptr) return ErrorId::kKeyNotFound;
      return ErrorId::kNone;
    case InternalOperation::Kind::kRecordPut:
    case InternalOperation::Kind::kRecordPutWithRevision:
      return !operation.lease.is_set() || lease_exists(operation.lease) ? ErrorId::kNone : ErrorId::kLeaseNotFound;
    case InternalOperation::Kind::kDelete:
    case InternalOperation::Kind::kRecordDelete:
    case InternalOperation::Kind::kRaiseRevision:
    case InternalOperation::Kind::kNextRevision:
      return ErrorId::kNone;
    case InternalOperation::Kind::kLeaseGrant:
      // A lease id that this command revoked cannot be reused yet.
      if (pending_lease_exists_.contains(operation.lease) || tables_.lease(operation.lease) != nullptr) {
        return ErrorId::kLeaseExists;
      }
      pending_lease_exists_[operation.lease] = true;
      return ErrorId::kNone;
    case InternalOperation::Kind::kLeaseRevoke:
      if (!lease_exists(operation.lease)) return ErrorId::kLeaseNotFound;
      pending_lease_exists_[operation.lease] = false;
      return ErrorId::kNone;
  }
  return ErrorId::kUnknownCommand;
}

// ---- Operations.

bool Execution::execute(uint32_t& units) {
  if (body_kind_ == BodyKind::kSingle) {
    return parsed_txn_.operations.empty() || run_operation(parsed_txn_.operations[0], units);
  }
  return body_kind_ == BodyKind::kTxn ? execute_txn(units) : execute_internal(units);
}

void Execution::open_txn_frame(uint32_t txn) {
  const TxnNode& node = parsed_txn_.txns[txn];
  const IndexRange& chosen = condition_evaluator_.succeeded(txn) ? node.success : node.failure;
  txn_frames_.push_back({.txn = txn,
                         .next = chosen.begin,
                         .end = chosen.end,
                         .response_offset = response_offset_,
                         .body_offset = body_offset_});
  if (builds_response_) append_bool_field(reply_.body, 2, condition_evaluator_.succeeded(txn));
}

void Execution::close_txn_frame() {
  TxnFrame frame = txn_frames_.back();
  txn_frames_.pop_back();
  if (txn_frames_.empty() || !builds_response_) return;
  // A nested transaction has an empty header, because etcd fills in only the outermost one.
  close_message(reply_.body, open_message(reply_.body, 1));
  close_message(reply_.body, frame.body_offset);
  close_message(reply_.body, frame.response_offset);
}

// The header of an operation's response contains only the revision as of that operation.
void Execution::append_nested_response_header() {
  if (!builds_response_) return;
  size_t header = open_message(reply_.body, 1);
  append_int64_field(reply_.body, 3, store_.written_revision());
  close_message(reply_.body, header);
}

// Drops the response once it exceeds the size limit. The command itself must continue, because it has started writing
// and the other replicas apply it too.
void Execution::enforce_response_limit() {
  size_t bytes_max = response_options_.bytes_max;
  if (reply_.body.size() > kReusedResponseBytesMax && response_options_.bytes_max_of)
    bytes_max = std::min(bytes_max, response_options_.bytes_max_of(command_.header.request));
  if (reply_.body.size() <= bytes_max) return;
  REACHED(keyspace_answer_too_large);
  std::string().swap(reply_.body);  // an assignment would keep the memory
  builds_response_ = false;
  response_too_large_ = true;
}

bool Execution::execute_txn(uint32_t& units) {
  while (!txn_frames_.empty()) {
    TxnFrame& frame = txn_frames_.back();
    if (frame.next == frame.end) {
      close_txn_frame();
      continue;
    }
    const Operation& operation = parsed_txn_.operations[frame.next];
    if (!operation_started_) {
      if (units == 0) return false;
      --units;
      if (builds_response_) {
        response_offset_ = open_message(reply_.body, 3);
        body_offset_ = open_message(reply_.body, static_cast<uint32_t>(operation.kind));
      }
      if (operation.kind == OperationKind::kTxn) {
        ++frame.next;
        open_txn_frame(operation.at);
        continue;
      }
      operation_started_ = true;
      deleted_count_ = 0;
      has_resume_key_ = false;
      if (operation.kind == OperationKind::kRange)
        range_read_.begin_in_command(store_, parsed_txn_.ranges[operation.at]);
    }
    bool done = run_operation(operation, units);
    enforce_response_limit();
    if (!done) return false;
    append_nested_response_header();
    if (builds_response_) {
      close_message(reply_.body, body_offset_);
      close_message(reply_.body, response_offset_);
    }
    operation_started_ = false;
    ++frame.next;
  }
  return true;
}

bool Execution::run_operation(const Operation& operation, uint32_t& units) {
  switch (operation.kind) {
    case OperationKind::kRange:
      // A read changes nothing, so it can be skipped when no response is being built.
      return !builds_response_ || range_read_.step(units, reply_.body);
    case OperationKind::kPut:
      put(parsed_txn_.puts[operation.at]);
      return true;
    case OperationKind::kDelete: {
      const DeleteRangeRequest& request = parsed_txn_.deletes[operation.at];
      if (!delete_range(KeyRange::of(request.key, request.range_end), request.prev_kv, units)) return false;
      if (builds_response_) append_int64_field(reply_.body, 2, deleted_count_);
      return true;
    }
    case OperationKind::kNone:
    case OperationKind::kTxn:
      break;
  }
  UNREACHABLE();
}

void Execution::put(const PutRequest& put) {
  const Version* version = nullptr;
  if (!put.ignore_value && !put.ignore_lease) {
    version = body_kind_ == BodyKind::kSingle
                  ? store_.append(single_put_path_, put.key, put.value, put.lease, write_revision_)
                  : store_.put(put.key, put.value, put.lease, write_revision_);
  } else {
    const Version* before = store_.live_version(put.key);
    int64_t lease = put.ignore_lease && before != nullptr ? before->lease() : put.lease;
    version = put.ignore_value ? store_.put_keeping_value(put.key, lease, write_revision_)
                               : store_.put(put.key, put.value, lease, write_revision_);
  }
  attach_to_lease(version);
  if (builds_response_ && put.prev_kv && version->previous != nullptr && !version->previous->is_tombstone()) {
    append_key_value(reply_.body, 2, version->previous, false);
  }
}

// Attaches a key to its new lease. The old lease keeps the key until the command is published, because readers still
// see it there.
void Execution::attach_to_lease(const Version* version) {
  // In a lock delay the old lease ends with this command, and the claim is known by its timer.
  if (becomes_moved_claim(store_, tables_, *version) && lease_exists(LeaseId(version->previous->lease())))
    record_moved_claim(version->key->bytes());
  int64_t lease = version->lease();
  if (lease == 0) return;
  if (version->previous != nullptr && version->previous->lease() == lease) return;  // already attached
  Lease* holder = tables_.lease(LeaseId(lease));
  ASSERT(holder != nullptr);
  holder->keys.insert(version->key);
}

void Execution::record_moved_claim(ByteView key) {
  store_.mark_moved_claim(key);
  effects_.records.push_back({.key = moved_claim_record_key(key)});
  tables_.put_record(effects_.records.back().key, {}, {}, reply_.index);
}

bool Execution::delete_range(const KeyRange& range, bool prev_kv, uint32_t& units, ByteView note) {
  KeyTree::Path path;
  bool more = store_.tree().seek(has_resume_key_ ? ByteView(resume_key_) : range.begin, path);
  while (more) {
    const Key* key = path.key();
    if (range.is_before(key->bytes())) break;
    if (units == 0) {
      has_resume_key_ = true;
      resume_key_.assign(key->bytes());
      return false;
    }
    --units;
    if (!key->head->is_tombstone()) {
      if (prev_kv && builds_response_) {
        append_key_value(reply_.body, 3, key->head, false);
        units -= std::min(units, key->head->value_size / 1024);
        enforce_response_limit();
      }
      (void)store_.delete_key(path, write_revision_, note.empty() ? 0 : static_cast<uint8_t>(note.front()));
      ++deleted_count_;
    }
    if (range.is_point()) break;
    more = store_.tree().advance_to_live(path);
  }
  has_resume_key_ = false;
  return true;
}

bool Execution::execute_internal(uint32_t& units) {
  for (; operation_index_ < internal_command_.operations.size(); ++operation_index_) {
    if (units == 0) return false;
    const InternalOperation& operation = internal_command_.operations[operation_index_];
    switch (operation.kind) {
      case InternalOperation::Kind::kPut: {
        int64_t lease = operation.lease.value();
        attach_to_lease(operation.ignore_value ? store_.put_keeping_value(operation.key, lease, write_revision_)
                                               : store_.put(operation.key, operation.value, lease, write_revision_));
        break;
      }
      case InternalOperation::Kind::kDelete:
        if (operation.lease.is_set() && operation.range_end.empty()) {
          const Version* const head = store_.live_version(operation.key);
          if (head == nullptr || head->lease() != operation.lease.value()) break;
        }
        if (!delete_range(KeyRange::of(operation.key, operation.range_end), false, units, operation.value))
          return false;
        break;
      case InternalOperation::Kind::kRecordPut:
      case InternalOperation::Kind::kRecordPutWithRevision:
      case InternalOperation::Kind::kRecordDelete:
        record_operation_indexes_.push_back(operation_index_);
        break;
      case InternalOperation::Kind::kLeaseGrant:
        (void)tables_.grant(operation.lease, operation.milliseconds);
        effects_.leases_started.push_back(operation.lease);
        break;
      case InternalOperation::Kind::kLeaseRevoke:
        if (!revoke(operation.lease, units)) return false;
        break;
      case InternalOperation::Kind::kRaiseRevision:
        // It is the only operation, so nothing else becomes visible early.
        store_.publish(std::max(store_.written_revision(), static_cast<int64_t>(ByteReader(operation.value).varint())));
        break;
      case InternalOperation::Kind::kNextRevision:
        write_revision_ = store_.written_revision() + 1;
        break;
    }
    units -= std::min<uint32_t>(units, 1);
  }
  return true;
}

bool Execution::revoke(LeaseId id, uint32_t& units) {
  Lease* lease = tables_.lease(id);
  if (lease == nullptr) return true;
  KeyTree::Path path;
  bool all = lease->keys.for_each_from(has_resume_key_ ? ByteView(resume_key_) : ByteView(), [&](Key* key) {
    if (units == 0) {
      has_resume_key_ = true;
      resume_key_.assign(key->bytes());
      return false;
    }
    --units;
    // The lease's key set may still hold keys that this command has deleted or moved to another lease.
    if (key->head->is_tombstone() || key->head->lease() != id.value()) return true;
    store_.tree().find(key->bytes(), path);
    (void)store_.delete_key(path, write_revision_);
    return true;
  });
  if (!all) return false;
  has_resume_key_ = false;
  units -= std::min(units, kWorkUnitsPerLease);
  tables_.end(*lease);
  effects_.leases_ended.push_back(id);
  // Leases that expire together each get their own revision, as if they had been revoked separately.
  if (body_kind_ == BodyKind::kExpire) write_revision_ = store_.written_revision() + 1;
  return true;
}

// ---- Cleaning up, once the command is visible.

bool Execution::clean_keys(uint32_t& units) {
  uint64_t end = store_.events_end();
  for (uint64_t ordinal = first_event_ordinal_ + effects_.events.size(); ordinal < end; ++ordinal) {
    const Version* event = store_.event(ordinal);
    if (!watch_hub_.is_dispatching()) watch_hub_.begin_revision(event->mod, ordinal);
    if (units == 0) return false;
    --units;
    // Detach the key from its previous lease, unless its newest version has the same lease.
    const Version* before = event->previous;
    if (before != nullptr && before->lease() != 0 && event->key->head->lease() != before->lease()) {
      Lease* lease = tables_.lease(LeaseId(before->lease()));
      if (lease != nullptr) lease->keys.erase(event->key);
    }
    if (before != nullptr && before->is_moved_claim() && !event->key->head->is_moved_claim()) {
      effects_.records.push_back({.key = moved_claim_record_key(event->key->bytes()), .deleted = true});
      tables_.erase_record(effects_.records.back().key);
    }
    if (Namespaces& namespaces = tables_.namespaces(); !namespaces.empty()) {
      const ByteView key = event->key->bytes();
      if (before != nullptr && !before->is_tombstone()) namespaces.add_key(key, before->value().size(), -1);
      if (!event->is_tombstone()) namespaces.add_key(key, event->value().size(), 1);
    }
    watch_hub_.dispatch(event, units);
    effects_.events.push_back(event);
    // Most commands write one revision, and then no event needs a look at the next.
    const bool may_end_revision = event->mod != store_.visible_revision();
    if (ordinal + 1 == end || (may_end_revision && store_.event(ordinal + 1)->mod != event->mod))
      watch_hub_.end_revision();
  }
  return true;
}

bool Execution::clean_leases(uint32_t& units) {
  for (; next_lease_to_clean_ < effects_.leases_ended.size(); ++next_lease_to_clean_) {
    if (units == 0) return false;
    if (!tables_.remove_ended_lease(effects_.leases_ended[next_lease_to_clean_], units, effects_.records)) return false;
    units -= std::min(units, kWorkUnitsPerLease);
  }
  for (LeaseId lease : effects_.leases_started) tables_.finish_grant(lease);
  return true;
}

}  // namespace conclave::keyspace
