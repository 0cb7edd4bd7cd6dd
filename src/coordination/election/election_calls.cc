#include "coordination/election/election_calls.h"

#include <string>

#include "coordination/common/command_builder.h"
#include "coordination/common/recipe.h"
#include "coordination/election/elections.h"
#include "coordination/inspection/listing.h"
#include "coordination/inspection/named_calls.h"

namespace conclave::coordination {
namespace {

using keyspace::GrpcCode;

constexpr uint32_t kAttemptsMax = 20;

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
    v1::ElectionDescription election = describe_election(view(), name);
    election.set_waiting(count_candidates(name.name));
    *list.add_elections() = with_leader_details(host(), std::move(election));
    return AddResult::kAdded;
  }

 private:
  [[nodiscard]] int64_t count_candidates(const std::string& name) {
    const std::string prefix = std::string(kCandidateRecordPrefix) + name + '\0';
    int64_t count = 0;
    view().scan_records(prefix, prefix, kListedWaitersMax, [&count](ByteView, const keyspace::Record&) {
      ++count;
      return true;
    });
    return count;
  }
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
    // New keys of nested names fail a guard too, and may keep coming.
    if (++attempts_ > kAttemptsMax) {
      fail(native_error(keyspace::ErrorId::kTooManyRequests));
      return true;
    }
    const keyspace::KeyspaceView state = view();
    const ElectionClaims claims = election_claims_of(state, request_.name());
    if (!claims.owner || claims.owner->create.value() != request_.token()) {
      return refuse(GrpcCode::kFailedPrecondition, reason::kNotOwner, "the token is not that of the current leader");
    }
    if (!is_term(state, *claims.owner)) {
      return refuse(GrpcCode::kFailedPrecondition, reason::kNotOwner, "the name is held as a lock, not as an election");
    }
    CommandBuilder command;
    end_term(state, *claims.owner, command);
    const SessionId successor(static_cast<uint64_t>(request_.to()));
    if (claims.next && claims.next->key == claim_key(request_.name(), lease_of(successor))) {
      // New claims queue behind the successor's, so it stays next as long as it exists.
      command.if_create_revision(claims.next->key, claims.next->create);
    } else if (claims.claims > 1) {
      return refuse(GrpcCode::kFailedPrecondition, reason::kForeignWaiters,
                    "clients of etcd's recipe are waiting and cannot be bypassed");
    } else if (!elect(state, successor, command)) {
      return refuse(GrpcCode::kNotFound, reason::kNoCandidate, "that session is not a candidate in the election");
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
  // In etcd's recipes, only the value tells an election's claim from a lock's.
  [[nodiscard]] static bool is_term(const keyspace::View& state, const keyspace::KeyValue& claim) {
    if (!is_on_original_lease(claim)) return false;
    if (state.session(session_of(claim.lease)) == nullptr) return !claim.value.empty();
    return claim_record_of(state, claim.key).kind == ClaimKind::kElection;
  }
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
  [[nodiscard]] bool elect(const keyspace::View& state, SessionId successor, CommandBuilder& command) const {
    const keyspace::Record* record = state.system_record(candidate_record_key(request_.name(), successor));
    const auto candidate = record == nullptr ? std::nullopt : candidate_of(successor, *record);
    // The record of an ended session stays until its lease has been removed.
    if (!candidate || !state.lease(lease_of(successor))) return false;
    // If a plain key has the name of the candidate's claim, the command's guard would fail at every attempt.
    if (state.get(claim_key(request_.name(), lease_of(successor)))) return false;
    const std::string prefix = claim_prefix(request_.name());
    command.if_none_created_after(prefix, claim_prefix_end(prefix), state.revision());
    add_elect_candidate(command, state, request_.name(), *candidate);
    return true;
  }
  bool refuse(GrpcCode code, std::string_view reason, std::string_view message) {
    fail(native_error(code, reason, message));
    return true;
  }

  v1::HandOverElection request_;
  std::string leader_description_;
  uint32_t attempts_ = 0;
};

}  // namespace

constinit const InspectionFactory kLeaderOfElection = make_inspection<LeaderOfElectionCall>;
constinit const InspectionFactory kDescribeElection = make_inspection<DescribeElectionCall>;
constinit const InspectionFactory kListElections = make_inspection<ListElectionsCall>;
constinit const InspectionFactory kHandOver = make_inspection<HandOverCall>;

}  // namespace conclave::coordination
