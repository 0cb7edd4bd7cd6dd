// How long each member has been up or down, and how old its stop permit is. Every server keeps these timers, so that a
// change of leader does not reset them. They run only while this server runs and knows a leader, because an outage or
// a pause says nothing about one member.
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "node/common/frame.h"
#include "node/membership/upkeep_record.h"
#include "raft/raft.h"

namespace conclave::node {

// Why a member is of no use to the quorum.
enum class Lapse : uint8_t {
  kSilent,
  kForgetful,  // it lacks entries that the same process has acknowledged
  kNotKeepingUp,
};

class MemberHealth {
 public:
  explicit MemberHealth(const raft::Raft& raft) : raft_(raft) {}

  void on_role_changed(Instant now) { role_since_ = now; }
  // Called for a frame that every member sends periodically. It is all that a follower knows of the others.
  void on_heard(NodeId member, const LeaderEligibility& frame);
  void advance(Instant now, const UpkeepRecord& record);

  // Returns how long the member has not kept up with the leader's log.
  [[nodiscard]] Duration down_for(NodeId member) const { return timers_of(member).down; }
  // Returns how long a voter has been silent since it was replaced.
  [[nodiscard]] Duration gone_for(NodeId member) const { return timers_of(member).gone; }
  [[nodiscard]] bool has_full_disk(NodeId member) const { return last_heard(member).disk_full; }
  [[nodiscard]] bool lacks_snapshot_space(NodeId member) const { return last_heard(member).lacks_snapshot_space; }
  [[nodiscard]] Duration age_of(const StopPermit& permit) const;
  [[nodiscard]] bool is_overdue(const StopPermit& permit) const { return age_of(permit) > permit.duration; }

  // ---- Only the leader knows these ----
  [[nodiscard]] Duration leading_for(Instant now) const { return now - role_since_; }
  // Returns how long the member has kept up with the log, or nullopt if it does not now.
  [[nodiscard]] std::optional<Duration> up_for(Instant now, NodeId member) const;
  // Returns why the member, which may be this server, has been of no use for some seconds. It writes no probe, so it
  // learns of a disk that hangs only with the next entry.
  [[nodiscard]] std::optional<Lapse> lapse_of(Instant now, NodeId member) const;
  // Returns whether the member has answered this leader within an election timeout.
  [[nodiscard]] bool responds(Instant now, NodeId member) const;
  // Returns null for this server and for a stranger.
  [[nodiscard]] const raft::Peer* peer(NodeId member) const;

 private:
  struct Timers {
    Duration down{};
    LogIndex stored;
    Duration stuck{};  // how long `stored` has stood still before the end of this leader's log
    Duration gone{};
    Duration saved_gone{};  // the record's value when it was last seen
    LogIndex permit_granted_at;
    Duration permit_age{};
  };
  [[nodiscard]] LogIndex stored_by(NodeId member) const;
  [[nodiscard]] bool is_current(Instant now, NodeId member) const;
  [[nodiscard]] LeaderEligibility last_heard(NodeId member) const;
  [[nodiscard]] Timers timers_of(NodeId member) const;

  const raft::Raft& raft_;
  std::map<NodeId, Timers> timers_;
  std::map<NodeId, LeaderEligibility> last_heard_;
  Instant advanced_at_ = kNever;
  Instant role_since_{};
};

}  // namespace conclave::node
