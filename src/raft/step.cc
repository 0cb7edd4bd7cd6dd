#include "raft/step.h"

#include <string_view>

namespace conclave::raft {

std::string_view to_string(Role role) {
  switch (role) {
    case Role::kFollower:
      return "follower";
    case Role::kPreCandidate:
      return "pre-candidate";
    case Role::kCandidate:
      return "candidate";
    case Role::kLeader:
      return "leader";
  }
  return "unknown";
}

std::string_view to_string(VoteRefusal refusal) {
  switch (refusal) {
    case VoteRefusal::kNone:
      return "none";
    case VoteRefusal::kStaleTerm:
      return "stale term";
    case VoteRefusal::kLeaderAlive:
      return "leader alive";
    case VoteRefusal::kPromisedNotToVote:
      return "promised";
    case VoteRefusal::kAlreadyVoted:
      return "already voted";
    case VoteRefusal::kLogBehind:
      return "log behind";
    case VoteRefusal::kIdentityUnproven:
      return "may not vote";
  }
  return "unknown";
}

std::string_view to_string(Refusal refusal) {
  switch (refusal) {
    case Refusal::kNone:
      return "none";
    case Refusal::kNotLeader:
      return "not leader";
    case Refusal::kTransferring:
      return "transferring";
    case Refusal::kOverloaded:
      return "overloaded";
    case Refusal::kTooLarge:
      return "too large";
    case Refusal::kChangePending:
      return "change pending";
    case Refusal::kBadMembership:
      return "bad membership";
    case Refusal::kNotCaughtUp:
      return "not caught up";
    case Refusal::kBadTransferee:
      return "bad transferee";
    case Refusal::kLeaderChanged:
      return "leader changed";
    case Refusal::kWrongGroup:
      return "wrong group";
    case Refusal::kWrongReceiver:
      return "wrong receiver";
    case Refusal::kFromSelf:
      return "from self";
    case Refusal::kUnknownSender:
      return "unknown sender";
    case Refusal::kStaleBoot:
      return "stale boot";
    case Refusal::kNumberOutOfRange:
      return "bad number";
    case Refusal::kBadEntries:
      return "bad entries";
    case Refusal::kBadMembershipEntry:
      return "bad membership entry";
    case Refusal::kSecondLeader:
      return "second leader";
    case Refusal::kConflictsWithCommitted:
      return "conflicts with committed";
    case Refusal::kAcknowledgesUnsentEntries:
      return "beyond log";
    case Refusal::kUnexpectedResponse:
      return "unexpected";
  }
  return "unknown";
}

}  // namespace conclave::raft
