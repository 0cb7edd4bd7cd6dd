#include "coordination/election/election_calls.h"

#include <string>

#include "coordination/common/command_builder.h"
#include "coordination/common/recipe.h"
#include "coordination/election/elections.h"
#include "coordination/inspection/break_call.h"
#include "coordination/inspection/listing.h"
#include "coordination/inspection/named_calls.h"

namespace conclave::coordination {
namespace {

using keyspace::GrpcCode;

void hide_values(v1::ElectionDescription& election) {
  election.set_values_hidden(true);
  if (election.has_leader()) election.mutable_leader()->clear_value();
  for (v1::Candidate& candidate : *election.mutable_candidates()) candidate.clear_value();
}

v1::ElectionDescription with_leader_details(InspectionHost& host, v1::ElectionDescription election) {
  if (!host.check_caller().may_read_below(election.name())) hide_values(election);
  const v1::Leadership& leader = election.leader();
  if (leader.token() == 0) return election;
  host.ages().of_claim(host.now(), election.name(), Revision(leader.token())).write_to(election);
  if (const keyspace::Session* session = host.keyspace().session(session_of(LeaseId(leader.lease())))) {
    election.set_leader_description(session->description);
  }
  return election;
}

class LeaderOfElectionCall final : public NamedResourceCall<v1::GetLeader> {
 public:
  using NamedResourceCall::NamedResourceCall;

 protected:
  bool run_step(uint32_t&) override {
    answer(leadership_of(view(), request().name()).SerializeAsString());
    return true;
  }
};

class DescribeElectionCall final : public NamedResourceCall<v1::DescribeElection> {
 public:
  using NamedResourceCall::NamedResourceCall;

 protected:
  bool run_step(uint32_t& units) override {
    if (!claim_scan_) {
      claim_scan_.emplace(request().name());
      candidate_scan_.emplace(request().name());
    }
    while (units > 0) {
      spend_budget(units, kClaimKeysPerStep);
      if (!has_scanned_claims_) {
        has_scanned_claims_ = claim_scan_->step(view(), kClaimKeysPerStep);
      } else if (candidate_scan_->step(view(), kClaimKeysPerStep)) {
        v1::ElectionDescription election = claim_scan_->election(view());
        candidate_scan_->describe(view(), election);
        answer(with_leader_details(host(), std::move(election)).SerializeAsString());
        return true;
      }
    }
    return false;
  }

 private:
  std::optional<ClaimScan> claim_scan_;
  std::optional<CandidateScan> candidate_scan_;
  bool has_scanned_claims_ = false;
};

class ListElectionsCall final : public ListNamesCall<v1::ListElections, v1::ElectionList> {
 public:
  using ListNamesCall::ListNamesCall;

 protected:
  NameScan::NameKind name_kind() const override { return NameScan::NameKind::kElections; }
  AddResult add(const FoundName& name, v1::ElectionList& list) override {
    // A revoked permission can hide a name whose scan has begun.
    if (name.name != std::exchange(scanned_name_, name.name) || !candidates_) candidates_.emplace(name.name);
    if (!candidates_->step(view(), kClaimKeysPerStep)) return AddResult::kNeedsAnotherStep;
    v1::ElectionDescription election = describe_election(view(), name);
    election.set_waiting(candidates_->count());
    *list.add_elections() = with_leader_details(host(), std::move(election));
    return AddResult::kAdded;
  }

 private:
  std::string scanned_name_;
  std::optional<CandidateScan> candidates_;
};

// In etcd's recipes, only the value tells an election's claim from a lock's.
bool is_term(const keyspace::View& state, const keyspace::KeyValue& claim) {
  if (!is_on_original_lease(claim)) return false;
  if (state.session(session_of(claim.lease)) == nullptr) return !claim.value.empty();
  return claim_record_of(state, claim.key).kind == ClaimKind::kElection;
}

// Adds to the command what pins the session `to` directly behind the leader with this token.
std::optional<Refusal> pin_successor(CommandBuilder& command, const keyspace::View& state, const std::string& name,
                                     Revision token, LeaseId to) {
  const ElectionClaims line = election_claims_of(state, name);
  if (!line.owner || line.owner->create != token)
    return Refusal{GrpcCode::kFailedPrecondition, reason::kNotOwner, "the token is not that of the current leader"};
  if (!is_term(state, *line.owner))
    return Refusal{GrpcCode::kFailedPrecondition, reason::kNotOwner, "the name is held as a lock, not as an election"};
  const std::string key = claim_key(name, to);
  if (line.next && line.next->key == key) {
    // New claims queue behind the successor's, so it stays next as long as it exists.
    command.if_create_revision(key, line.next->create);
    if (ClaimRecord record = claim_record_of(state, key); std::exchange(record.campaign_index, {}) != LogIndex())
      command.put_record(claim_record_key(key), encode(record), to);
    return std::nullopt;
  }
  if (!make_room_for_successor(command, state, line)) {
    return Refusal{GrpcCode::kFailedPrecondition, reason::kForeignWaiters,
                   "clients of etcd's recipe are waiting and cannot be bypassed"};
  }
  const keyspace::Record* record = state.system_record(candidate_record_key(name, session_of(to)));
  std::optional<Candidate> candidate = record == nullptr ? std::nullopt : candidate_of(session_of(to), *record);
  // The record of an ended session stays until its lease has been removed. And if a plain key has the name of the
  // candidate's claim, the command's guard would fail at every attempt.
  if (!candidate || !state.lease(to) || state.get(key))
    return Refusal{GrpcCode::kNotFound, reason::kNoCandidate, "that session is not a candidate in the election"};
  candidate->campaign_index = {};
  command.if_no_claim_created_after(claim_prefix(name), state.revision());
  add_elect_candidate(command, state, name, *candidate);
  return std::nullopt;
}

class BreakTermCall final : public BreakCall {
 public:
  using BreakCall::BreakCall;

 protected:
  void on_request(ByteView message) override {
    if (!parse_request(message, term_) || !check(term_.to() > 0, "a session id must be positive")) return;
    v1::BreakLock request;
    request.set_name(term_.name());
    request.set_token(term_.token());
    request.set_reason(term_.reason());
    request.set_dry_run(term_.dry_run());
    start(std::move(request), "term_handed_over");
  }
  bool add_successor(CommandBuilder& command) override {
    const auto refusal = pin_successor(command, view(), term_.name(), Revision(term_.token()), LeaseId(term_.to()));
    if (refusal) fail(native_error(*refusal));
    return !refusal;
  }

 private:
  v1::BreakTerm term_;
};

class HandOverCall final : public ReadModifyWriteCall {
 public:
  using ReadModifyWriteCall::ReadModifyWriteCall;

 protected:
  void on_request(ByteView message) override {
    if (parse_request(message, request_) && check_name(request_.name()) &&
        check(request_.token() > 0, "a token must be positive") &&
        check(request_.to() > 0, "a session id must be positive") &&
        check(request_.reason().size() <= kNoteBytesMax, "a reason has at most 256 bytes")) {
      read();
    }
  }
  bool run_step(uint32_t&) override {
    const keyspace::KeyspaceView state = view();
    CommandBuilder command;
    // Watchers must see the term end before the next one begins.
    if (const auto owner = owner_of(state, request_.name())) end_term(state, *owner, command);
    if (const auto refusal =
            pin_successor(command, state, request_.name(), Revision(request_.token()), LeaseId(request_.to()))) {
      fail(native_error(*refusal));
      return true;
    }
    write_command(command.build());
    return true;
  }
  void done() override {
    host().log_forced_action({.event = "term_handed_over",
                              .name = request_.name(),
                              .token = request_.token(),
                              .reason = request_.reason(),
                              .description = leader_description_});
    v1::TermEnded ended;
    ended.set_held(true);
    answer(ended.SerializeAsString());
  }

 private:
  // The leader learns of it in the same way as of a forced release.
  void end_term(const keyspace::View& state, const keyspace::KeyValue& claim, CommandBuilder& command) {
    const v1::LockClaim leader = lock_claim_of(state, claim);
    leader_description_ = leader.description();
    command.if_create_revision(claim.key, claim.create);
    if (leader.is_session()) {
      const ReleaseRequestRecord request{.token = request_.token(), .forced = true, .note = request_.reason()};
      command.put_record(release_request_record_key(claim.key), encode(request), claim.lease);
    }
    command.erase_record(claim_record_key(claim.key)).erase(claim.key);
  }

  v1::HandOverElection request_;
  std::string leader_description_;
};

}  // namespace

constinit const InspectionFactory kLeaderOfElection = make_inspection<LeaderOfElectionCall>;
constinit const InspectionFactory kDescribeElection = make_inspection<DescribeElectionCall>;
constinit const InspectionFactory kListElections = make_inspection<ListElectionsCall>;
constinit const InspectionFactory kHandOver = make_inspection<HandOverCall>;
constinit const InspectionFactory kBreakTerm = make_inspection<BreakTermCall>;

}  // namespace conclave::coordination
