#include "node/membership/member_change_queue.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include "base/assert.h"
#include "base/mark.h"
#include "node/membership/placement.h"
#include "node/membership/removals.h"

namespace conclave::node {

MemberChangeQueue::MemberChangeQueue(ReplicaContext& context, RaftDriver& driver, const AppliedState& state,
                                     MembershipController& upkeep)
    : context_(context),
      driver_(driver),
      state_(state),
      upkeep_(upkeep),
      options_(context.options),
      host_(context.host),
      raft_(driver.raft()) {}

Instant MemberChangeQueue::next_deadline() const {
  Instant next = kNever;
  for (const PendingChange& change : changes_) {
    next = std::min(next, change.deadline);
    if (change.state == PendingChange::State::kForwarded) next = std::min(next, change.retry_at);
  }
  return next;
}

void MemberChangeQueue::add(Instant now, RequestId request_id, const MemberChange& change) {
  ASSERT(request_id != 0);
  if (changes_.size() >= options_.changes_pending_max) {
    REACHED(change_queue_full);
    context_.clients->on_change_refused(request_id, ChangeRefusal::kOverloaded);
    return;
  }
  changes_.push_back({.change = change, .deadline = now + options_.request_timeout, .request_id = request_id});
  context_.needs_flush = true;
}

void MemberChangeQueue::flush(Instant now) {
  if (changes_.empty()) return;
  const raft::Status status = raft_.status();
  // Only one change per term is forwarded at a time, because the leader accepts only increasing ids.
  bool is_forwarding = std::ranges::any_of(changes_, [&](const PendingChange& change) {
    return change.state == PendingChange::State::kForwarded && change.term == status.term;
  });
  // Respond after the loop, because the callbacks may submit new changes.
  std::vector<std::pair<PendingChange, ChangeRefusal>> refused;
  std::vector<PendingChange> lost;
  for (auto at = changes_.begin(); at != changes_.end();) {
    PendingChange& change = *at;
    const bool waits = change.state == PendingChange::State::kWaiting;
    ChangeRefusal refusal = ChangeRefusal::kNone;
    if (change.deadline <= now) {
      if (waits) {
        refusal = status.leader.is_set() ? ChangeRefusal::kChangePending : ChangeRefusal::kNoLeader;
      } else {
        lost.push_back(change);
      }
    } else if (waits && driver_.is_leader()) {
      refusal = propose_change(now, change);
    } else if (waits && change.request_id == 0) {
      // This server lost leadership before proposing the forwarded change. The sender retries with the next leader.
      refusal = ChangeRefusal::kNoLeader;
    } else if (waits && status.leader.is_set() && !is_forwarding && status.term > change.term) {
      // A leader that has sent the change back would ignore it, so it waits for a later term.
      is_forwarding = true;
      change.state = PendingChange::State::kForwarded;
      change.term = status.term;
      change.id = ++last_change_id_;
      send_change(now, change);
    } else if (change.state == PendingChange::State::kForwarded && change.retry_at <= now) {
      send_change(now, change);
    }
    if (refusal != ChangeRefusal::kNone) refused.emplace_back(change, refusal);
    const bool ends = refusal != ChangeRefusal::kNone || change.deadline <= now;
    at = ends ? changes_.erase(at) : std::next(at);
  }
  for (const auto& [change, refusal] : refused) respond(change, refusal);
  for (const PendingChange& change : lost) report_unknown(change);
}

void MemberChangeQueue::on(Instant now, NodeId from, const ChangeRequest& frame) {
  const Term term = raft_.term();
  // Ignore the request instead of refusing it: this server may have accepted it while leading the request's term.
  if (!driver_.is_leader() || frame.term != term) return;
  if (!raft_.membership().contains(from)) {
    ++context_.counters.frames_refused;
    return;
  }
  if (forwarded_changes_term_ != term) {
    last_change_by_follower_.clear();
    forwarded_changes_term_ = term;
  }
  ForwardedChange& source = last_change_by_follower_[from];
  if (frame.boot < source.boot) return;
  if (frame.boot > source.boot) source = {.boot = frame.boot};
  if (frame.id <= source.id) {
    // This is a duplicate. If the change has finished, the reply was lost, so resend it.
    if (frame.id == source.id && !source.reply.empty()) {
      REACHED(change_answered_again);
      host_.send(from, env::Lane::kForward, source.reply);
    }
    return;
  }
  source.id = frame.id;
  source.reply.clear();
  const PendingChange change{.change = frame.change,
                             .deadline = now + options_.request_timeout,
                             .from = from,
                             .boot = frame.boot,
                             .id = frame.id};
  if (changes_.size() >= options_.changes_pending_max) {
    respond(change, ChangeRefusal::kOverloaded);
    return;
  }
  changes_.push_back(change);
  context_.needs_flush = true;
}

std::list<MemberChangeQueue::PendingChange>::iterator MemberChangeQueue::find_forwarded(BootNumber boot, uint64_t id) {
  return std::ranges::find_if(changes_, [&](const PendingChange& change) {
    return boot == options_.raft.boot && change.state == PendingChange::State::kForwarded && change.id == id;
  });
}

void MemberChangeQueue::on(const ChangeBlockers& frame) {
  const auto found = find_forwarded(frame.boot, frame.id);
  if (found != changes_.end()) found->blockers = frame.blockers;
}

void MemberChangeQueue::on(Instant, NodeId, const ChangeReply& frame) {
  const auto found = find_forwarded(frame.boot, frame.id);
  if (found == changes_.end()) return;
  if (frame.refusal == ChangeRefusal::kNoLeader) {
    found->state = PendingChange::State::kWaiting;
    context_.needs_flush = true;
    return;
  }
  const PendingChange change = *found;
  changes_.erase(found);
  respond(change, frame.refusal);
}

void MemberChangeQueue::on_applied(const Entry& entry) {
  const bool ends_change = entry.type == EntryType::kConfiguration && !raft_.membership_at(entry.index).is_joint();
  std::vector<PendingChange> done;
  for (auto at = changes_.begin(); at != changes_.end();) {
    PendingChange& change = *at;
    if (change.state == PendingChange::State::kJointApplied && ends_change) {
      done.push_back(change);
      at = changes_.erase(at);
      continue;
    }
    if (change.state == PendingChange::State::kProposed && change.index == entry.index) {
      if (change.term == entry.term && entry.type == EntryType::kCommand) {
        done.push_back(change);
        at = changes_.erase(at);
        continue;
      }
      if (change.term == entry.term) {
        change.state = PendingChange::State::kJointApplied;
      } else {
        // Another leader overwrote the entry, so the change was not made and can be retried.
        REACHED(change_passed_by);
        change.state = PendingChange::State::kWaiting;
        context_.needs_flush = true;
      }
    }
    ++at;
  }
  for (const PendingChange& change : done) respond(change, ChangeRefusal::kNone);
}

void MemberChangeQueue::abandon_in_flight() {
  std::vector<PendingChange> lost;
  std::erase_if(changes_, [&](const PendingChange& change) {
    const bool followed =
        change.state == PendingChange::State::kProposed || change.state == PendingChange::State::kJointApplied;
    if (followed) lost.push_back(change);
    return followed;
  });
  for (const PendingChange& change : lost) report_unknown(change);
}

void MemberChangeQueue::send_change(Instant now, PendingChange& change) {
  const raft::Status status = raft_.status();
  change.retry_at = now + options_.forward_retry_interval;
  if (!status.leader.is_set() || driver_.is_leader() || status.term != change.term) return;
  host_.send(
      status.leader, env::Lane::kForward,
      encode(ChangeRequest{.term = change.term, .boot = options_.raft.boot, .id = change.id, .change = change.change}));
}

ChangeRefusal MemberChangeQueue::propose_change(Instant now, PendingChange& change) {
  // Wait until the change in progress has finished.
  if (!upkeep_.may_decide()) return ChangeRefusal::kNone;
  const MemberChangeKind kind = change.change.kind;
  QuorumVerdict verdict = kind == MemberChangeKind::kPermitStop || kind == MemberChangeKind::kCancelPermit
                              ? upkeep_.decide_permit(now, change.change, change.probe)
                              : propose_membership(now, change);
  if (verdict.allows()) {
    change.state = PendingChange::State::kProposed;
    change.term = raft_.term();
    change.index = raft_.log().last_index();
  }
  change.blockers = std::move(verdict.blockers);
  return verdict.refusal;
}

QuorumVerdict MemberChangeQueue::propose_membership(Instant now, PendingChange& change) {
  Membership target;
  if (const ChangeRefusal refusal = compute_target_membership(change.change, target); refusal != ChangeRefusal::kNone)
    return {.refusal = refusal};
  const MemberChangeKind kind = change.change.kind;
  if (kind != MemberChangeKind::kAddLearner && kind != MemberChangeKind::kAddPromotable) {
    if (QuorumVerdict verdict = upkeep_.judge_change(now, target, change.probe); !verdict.allows()) return verdict;
  }
  // The probe shows only that the others reach this leader. Its successor's probe shows that they reach each other.
  const bool leaves_several_voters = std::ranges::count(target.members(), MemberRole::kVoter, &Member::role) > 1;
  if (!target.contains(options_.raft.self) && leaves_several_voters && raft_.can_transfer()) {
    if (!raft_.status().transferring) driver_.step(now, raft::Transfer{});
    return {.is_pending = true};
  }
  driver_.step(now, raft::ProposeMembership{.target = target});
  switch (driver_.output().proposal->refusal) {
    case raft::Refusal::kNone:
      return {};
    case raft::Refusal::kNotCaughtUp:
      return {.refusal = ChangeRefusal::kNotCaughtUp};
    case raft::Refusal::kBadMembership:
      return {.refusal = ChangeRefusal::kTooManyMembers};
    default:
      return {.is_pending = true};  // retry after the transfer, the previous change or the term's first commit
  }
}

ChangeRefusal MemberChangeQueue::compute_target_membership(const MemberChange& change, Membership& target) const {
  target = raft_.membership();
  const Member* known = target.find(change.id);
  // The caller may have chosen the id before its member was removed.
  const bool is_id_taken = known != nullptr || is_recorded_as_removed(state_.keyspace(), change.id);
  const auto is_replica = [this](NodeId id) { return is_marked_as_replica(state_.keyspace(), id); };
  switch (change.kind) {
    case MemberChangeKind::kAddLearner:
    case MemberChangeKind::kAddPromotable: {
      if (is_id_taken) return ChangeRefusal::kAlreadyMember;
      const bool promotable = change.kind == MemberChangeKind::kAddPromotable;
      const bool has_learner = std::ranges::any_of(target.members(), [&](const Member& member) {
        return member.role == MemberRole::kLearner && !is_replica(member.id);
      });
      // Like etcd, allow only one learner, because every leader has to keep replicating to a forgotten learner.
      if (!promotable && has_learner && !is_replica(change.id)) return ChangeRefusal::kTooManyLearners;
      const MemberRole role = promotable ? MemberRole::kPromotable : MemberRole::kLearner;
      return target.set({.id = change.id, .role = role}) ? ChangeRefusal::kNone : ChangeRefusal::kTooManyMembers;
    }
    case MemberChangeKind::kRemove:
      if (known == nullptr) return ChangeRefusal::kNotMember;
      target.remove(change.id);
      break;
    case MemberChangeKind::kPromote: {
      if (known == nullptr) return ChangeRefusal::kNotMember;
      const bool never_votes = is_replica(change.id) && !is_marked_as_spare(state_.keyspace(), change.id);
      if (known->role == MemberRole::kVoter || never_votes) return ChangeRefusal::kNotLearner;
      Member voter = *known;
      voter.role = MemberRole::kVoter;
      target.set(voter);
      break;
    }
    case MemberChangeKind::kReplace:
      if (is_id_taken) return ChangeRefusal::kAlreadyMember;
      if (!target.contains(change.replaced)) return ChangeRefusal::kNotMember;
      target.remove(change.replaced);
      target.set({.id = change.id, .role = MemberRole::kPromotable});
      break;
    case MemberChangeKind::kPermitStop:
    case MemberChangeKind::kCancelPermit:
      UNREACHABLE();
  }
  const bool has_voter =
      std::ranges::any_of(target.members(), [](const Member& member) { return member.role == MemberRole::kVoter; });
  return has_voter ? ChangeRefusal::kNone : ChangeRefusal::kLastVoter;
}

void MemberChangeQueue::respond(const PendingChange& change, ChangeRefusal refusal) {
  if (change.request_id != 0) {
    if (refusal == ChangeRefusal::kNone) {
      context_.clients->on_change_done(change.request_id);
    } else {
      reported_blockers_ = change.blockers;
      context_.clients->on_change_refused(change.request_id, refusal);
      reported_blockers_.clear();
    }
    return;
  }
  if (!change.blockers.empty()) {
    host_.send(change.from, env::Lane::kForward,
               encode(ChangeBlockers{.boot = change.boot, .id = change.id, .blockers = change.blockers}));
  }
  std::string reply = encode(ChangeReply{.boot = change.boot, .id = change.id, .refusal = refusal});
  const auto source = last_change_by_follower_.find(change.from);
  if (source != last_change_by_follower_.end() && source->second.boot == change.boot &&
      source->second.id == change.id) {
    source->second.reply = reply;
  }
  host_.send(change.from, env::Lane::kForward, std::move(reply));
}

void MemberChangeQueue::report_unknown(const PendingChange& change) {
  if (change.request_id == 0) return;
  REACHED(change_outcome_unknown);
  context_.clients->on_change_unknown(change.request_id);
}

}  // namespace conclave::node
