// Checks Raft's invariants across servers after every step: one leader per term, log matching, leader completeness,
// committed entries durable on a quorum, equal state at equal indexes, one vote per term and identity, and recovery of
// everything durable.
//
// Data loss is tolerated only on a server whose disk the caller reports as damaged.
#pragma once

#include <map>
#include <string>
#include <tuple>
#include <vector>

#include "raft/raft.h"
#include "sim/raft/minimal_log.h"

namespace conclave::sim {

class RaftCheck {
 public:
  // Returns the first violation, or "". Later violations are ignored, since they usually follow from the first.
  [[nodiscard]] const std::string& violation() const { return violation_; }
  void report_violation(std::string what) {
    // After undetectable data loss, no invariant can be expected to hold.
    if (violation_.empty() && silent_loss_description_.empty()) violation_ = std::move(what);
  }

  // Registers a new server with its initial log. An id is never reused for another disk.
  void note_new_server(NodeId id, const LogDirectory& directory);
  // Records a written batch. It counts as durable after the next note_durable().
  void note_written(NodeId id, const LogDirectory& directory);
  void note_durable(NodeId id);
  // Checks the state that a restarted server recovered. `damaged` says whether its disk may have lost durable data.
  void note_recovered(NodeId id, const RecoveredState& recovered, bool damaged);
  void note_boot(NodeId id, BootNumber boot);
  // Call this after every step of a Raft instance.
  void note_step(const raft::Raft& raft, const raft::Output& output);
  // Checks the vote in an outgoing message, which must be durable by now.
  void note_sent(const raft::Message& message);
  // Checks a server's state digest after it has applied an entry or loaded a snapshot.
  void note_state_digest(NodeId id, LogIndex index, uint64_t digest);
  void note_disk_damaged(NodeId id) { servers_[id].damaged = true; }

  // Returns the committed log. The entry with index i is at position i - 1.
  [[nodiscard]] const std::vector<Entry>& committed() const { return committed_entries_; }
  [[nodiscard]] uint64_t leaders_elected() const { return leader_by_term_.size(); }
  // Returns whether a server lost acknowledged data undetectably and a quorum accepted it under its old identity. Raft
  // cannot guarantee safety after that.
  [[nodiscard]] bool has_silent_loss() const { return !silent_loss_description_.empty(); }

 private:
  struct SeenEntry {
    Term term;
    Term before;  // the term of the previous entry, or zero if unknown
    uint64_t hash = 0;
  };
  struct Server {
    bool known = false;
    LogDirectory durable;
    bool has_unsynced_batch = false;
    LogDirectory written;
    bool damaged = false;
    bool has_undetected_loss = false;  // recovery lost durable data without noticing
    Incarnation incarnation_at_loss;
    BootNumber boot;
    LogIndex commit_checked_through;
    bool was_leader = false;
    Term term;
    Membership membership;  // the membership before the step, which determines the step's quorums
  };

  void check_entry(NodeId id, const Entry& entry, Term before);
  void check_commit(const raft::Raft& raft, Server& server);
  void check_quorum_durable(const Membership& membership, NodeId leader, LogIndex index);
  void check_leader(const raft::Raft& raft, Term term);

  std::string violation_;
  std::string silent_loss_description_;
  std::map<NodeId, Server> servers_;
  std::map<Term, NodeId> leader_by_term_;
  std::map<std::tuple<Term, NodeId, Incarnation>, NodeId> votes_;
  std::vector<Entry> committed_entries_;
  std::vector<Term> commit_terms_;  // the term in which each entry was first seen committed
  std::vector<std::vector<SeenEntry>>
      seen_entries_by_index_;                       // every entry seen at each log index, stored at index - 1
  std::vector<std::pair<bool, uint64_t>> digests_;  // (is known, state digest) for each log index
};

}  // namespace conclave::sim
