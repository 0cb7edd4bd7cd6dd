// Leader election with pre-votes (dissertation 3.4, 4.2.3, 9.6). This class owns the server's role, the election
// timer and its promises not to vote, which make a leader's clock lease safe.
#pragma once

#include "raft/peer_set.h"
#include "raft/persistent_state.h"
#include "raft/step_context.h"

namespace conclave::raft {

class Follower;
class IdentityVerifier;
class LeadershipTransfer;
class LogFetcher;
class ReadIndex;
class Replicator;

class Election {
 public:
  Election(StepContext& context, PersistentState& state, PeerSet& peers, const IdentityVerifier& identity,
           Replicator& replicator, Follower& follower, ReadIndex& read_index, LeadershipTransfer& transfer,
           LogFetcher& fetcher);

  [[nodiscard]] Role role() const { return role_; }
  [[nodiscard]] NodeId leader() const { return leader_; }
  [[nodiscard]] Instant deadline() const { return election_deadline_; }
  // Returns true if this server leads, or heard from the leader within an election timeout on a link that is still up.
  [[nodiscard]] bool has_live_leader() const;
  [[nodiscard]] bool can_campaign() const;

  void start();
  void tick();
  void on(const WillingToLead& input);
  void on_link_broken(const LinkBroken& input);
  void on_peer_restarted(const Header& header);
  void on_identity_proven();
  // Accepts the sender as the leader and restarts the election timer.
  void on_leader_message(const Header& header);
  void handle(const Header& header, const VoteRequest& request);
  void handle(const Header& header, const VoteReply& reply);
  void handle(const Header& header, const TimeoutNow&);

  // `term` must not be lower than the current term. `leader` is zero if unknown.
  void become_follower(Term term, NodeId leader);
  void start_pre_vote();
  void count_votes();
  void abandon_campaign();
  void promise_not_to_vote(Duration duration);
  void reset_deadline();
  // Schedules the next attempt after a failed election. A quarter of the timeout is enough to separate two candidates
  // that just collided.
  void retry_election_soon();

 private:
  void campaign(bool transfer);
  void become_leader();
  void stop_leading();
  // Returns true if this server and the peers accepted by counts(peer) form a quorum.
  template <class Counts>
  [[nodiscard]] bool has_campaign_quorum(Counts&& counts) const;
  // Returns true if the pre-vote lacks a quorum only because this server's log is not up to date.
  [[nodiscard]] bool is_blocked_by_stale_log() const;
  // Returns the extra delay that makes a server unwilling to lead campaign last. The others wait at most `longest`.
  [[nodiscard]] Duration extra_campaign_delay(Duration longest) const {
    return willing_to_lead_ ? Duration::zero() : longest;
  }

  StepContext& context_;
  PersistentState& state_;
  PeerSet& peers_;
  const IdentityVerifier& identity_;
  Replicator& replicator_;
  Follower& follower_;
  ReadIndex& read_index_;
  LeadershipTransfer& transfer_;
  LogFetcher& fetcher_;
  const Options& options_;
  const Log& log_;
  const Vote& vote_;

  Role role_ = Role::kFollower;
  NodeId leader_;
  bool willing_to_lead_ = true;
  Instant election_deadline_ = kNever;
  Instant last_leader_contact_{};
  bool leader_link_broken_ = false;

  Instant no_vote_after_restart_until_ = Instant::min();  // covers promises made before a restart
  Instant promised_not_to_vote_until_ = Instant::min();
  Term promised_term_;

  Term campaign_term_;
  bool campaign_is_transfer_ = false;
};

}  // namespace conclave::raft
