#include "api/native/hand_over.h"

#include <string>

#include "api/native/inspection_call.h"
#include "coordination/command_builder.h"
#include "coordination/election/elections.h"
#include "coordination/lock/listing.h"
#include "coordination/recipe.h"

namespace conclave::api {
namespace {

using keyspace::GrpcCode;

constexpr uint32_t kAttemptsMax = 20;

class HandOverCall final : public ReadModifyWriteCall {
 public:
  using ReadModifyWriteCall::ReadModifyWriteCall;

 protected:
  void on_request(ByteView message) override {
    if (parse_request(message, request_) && check_name(request_.name()) &&
        check(request_.token() > 0, "a token must be positive") &&
        check(request_.to() > 0, "a session id must be positive") &&
        check(request_.reason().size() <= coordination::kNoteBytesMax, "a reason has at most 256 bytes")) {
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
    const coordination::ElectionClaims claims = coordination::election_claims_of(state, request_.name());
    if (!claims.owner || claims.owner->create.value() != request_.token()) {
      return refuse(GrpcCode::kFailedPrecondition, "NOT_OWNER", "the token is not that of the current leader");
    }
    if (!is_term(state, *claims.owner)) {
      return refuse(GrpcCode::kFailedPrecondition, "NOT_OWNER", "the name is held as a lock, not as an election");
    }
    coordination::CommandBuilder command;
    end_term(state, *claims.owner, command);
    const SessionId successor(static_cast<uint64_t>(request_.to()));
    if (claims.next &&
        claims.next->key == coordination::claim_key(request_.name(), coordination::lease_of(successor))) {
      // New claims queue behind the successor's, so it stays next as long as it exists.
      command.if_create_revision(claims.next->key, claims.next->create);
    } else if (claims.claims > 1) {
      return refuse(GrpcCode::kFailedPrecondition, "FOREIGN_WAITERS",
                    "clients of etcd's recipe are waiting and cannot be bypassed");
    } else if (!elect(state, successor, command)) {
      return refuse(GrpcCode::kNotFound, "NO_CANDIDATE", "that session is not a candidate in the election");
    }
    write_command(command.build());
    return true;
  }
  void done() override {
    log_forced_action({.event = "term_handed_over",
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
    if (!coordination::is_on_original_lease(claim)) return false;
    if (state.session(coordination::session_of(claim.lease)) == nullptr) return !claim.value.empty();
    return coordination::claim_record_of(state, claim.key).kind == coordination::ClaimKind::kElection;
  }
  // The leader learns of it in the same way as of a forced release.
  void end_term(const keyspace::View& state, const keyspace::KeyValue& claim, coordination::CommandBuilder& command) {
    const v1::LockClaim leader = coordination::lock_claim_of(state, claim);
    leader_description_ = leader.description();
    command.if_create_revision(claim.key, claim.create);
    if (leader.is_session()) {
      const coordination::ReleaseRequestRecord request{
          .token = request_.token(), .forced = true, .note = request_.reason()};
      command.put_record(coordination::release_request_record_key(claim.key), encode(request), claim.lease);
    }
    command.erase_record(coordination::claim_record_key(claim.key)).erase(claim.key);
  }
  [[nodiscard]] bool elect(const keyspace::View& state, SessionId successor,
                           coordination::CommandBuilder& command) const {
    const keyspace::Record* record =
        state.system_record(coordination::candidate_record_key(request_.name(), successor));
    const auto candidate = record == nullptr ? std::nullopt : coordination::candidate_of(successor, *record);
    // The record of an ended session stays until its lease has been removed.
    if (!candidate || !state.lease(coordination::lease_of(successor))) return false;
    // If a plain key has the name of the candidate's claim, the command's guard would fail at every attempt.
    if (state.get(coordination::claim_key(request_.name(), coordination::lease_of(successor)))) return false;
    const std::string prefix = coordination::claim_prefix(request_.name());
    command.if_none_created_after(prefix, coordination::claim_prefix_end(prefix), state.revision());
    coordination::add_elect_candidate(command, state, request_.name(), *candidate);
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

std::unique_ptr<net::CallHandler> make_hand_over_call(Context& context, net::ServerCall& wire) {
  return std::make_unique<HandOverCall>(context, wire, Method::kElectionsHandOver);
}

}  // namespace conclave::api
