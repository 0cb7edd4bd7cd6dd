// Indexes the candidate records of all elections (claim_record.h) and chooses the winners. Every server keeps the
// index, but only the Raft leader proposes commands (docs/internals/safety.md, rule 6).
//
// If an election has no claim, the best candidate, by priority and then by age, gets one. If clients of etcd's recipe
// have claims, the best candidate gets a claim at the tail of their queue, so that they cannot starve it. Such a
// candidate is called bound, and there is at most one. It turns back into an ordinary candidate when the foreign claims
// are gone. A successor that an operator has chosen is pinned: its claim has no campaign index, and so stays.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "conclave/v1/election.pb.h"
#include "coordination/claims/candidate.h"
#include "coordination/election/name_watch.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class CommandBuilder;
class StateCheck;

// Summarises the claims that are queued for an election.
struct ElectionClaims {
  std::optional<keyspace::KeyValue> owner;  // the oldest claim
  std::optional<keyspace::KeyValue> next;   // the second oldest claim
  bool has_etcd_claim = false;              // true if a client of etcd's recipe has a claim
  std::optional<keyspace::KeyValue> queued_native_claim;  // the claim of a native candidate that waits behind the owner
  int64_t claims = 0;
};
[[nodiscard]] ElectionClaims election_claims_of(const keyspace::View& view, ByteView name);

class Elections {
 public:
  // Uses `watch` to follow the claims of elections that have candidates.
  explicit Elections(NameWatch& watch) : watch_(watch) {}

  // ---- The index ----
  // Rebuilds the index in batches. Entries may be applied between batches. rebuild() returns true when it has finished.
  void begin_rebuild();
  [[nodiscard]] bool rebuild(const keyspace::View& view, size_t records_max);
  [[nodiscard]] bool is_rebuilding() const { return is_rebuilding_; }
  // Call this when an entry has changed the candidate record `key`.
  void on_record(const keyspace::View& view, ByteView key);
  [[nodiscard]] bool empty() const { return elections_by_name_.empty(); }
  // Returns up to `count` candidates, in the order in which they would be elected.
  [[nodiscard]] std::vector<Candidate> candidates(const std::string& name, size_t count) const;
  [[nodiscard]] size_t count(const std::string& name) const;
  // Returns the best candidate that has no claim yet, ignoring the session `except`.
  [[nodiscard]] std::optional<Candidate> best_candidate(const keyspace::View& view, const std::string& name,
                                                        SessionId except = {}) const;

  // ---- The leader's decisions ----
  void set_leader_term(Term term);
  void step_down() { leader_term_ = Term(); }
  [[nodiscard]] Term term() const { return leader_term_; }
  // Call this when an entry has changed a key directly below the election's name.
  void on_claims_changed(const std::string& name);
  void on_all_changed();
  struct Decision {
    std::string name;
    std::string command;
  };
  // Returns the next command to propose, if this server is the leader. Report its completion with
  // on_proposal_finished().
  [[nodiscard]] std::optional<Decision> next_proposal(const keyspace::View& view);
  void on_proposal_finished(const std::string& name);
  [[nodiscard]] bool has_decisions() const {
    return leader_term_ != Term() && !is_rebuilding_ && !changed_elections_.empty();
  }

  void check_state(StateCheck& check) const;

 private:
  struct Election {
    std::set<Candidate> candidates;
    bool has_command_in_flight = false;  // a command for this election has been proposed and has not completed
  };
  using ElectionsByName = std::map<std::string, Election>;
  void remove(const std::string& name, SessionId session);
  ElectionsByName::iterator forget(ElectionsByName::iterator name);
  [[nodiscard]] std::optional<std::string> build_next_command(const keyspace::View& view,
                                                              const std::string& name) const;

  NameWatch& watch_;
  ElectionsByName elections_by_name_;  // the elections that have candidates or a command in flight
  std::map<std::pair<std::string, SessionId>, Candidate> candidates_by_session_;
  std::set<std::string> changed_elections_;
  Term leader_term_;
  bool is_rebuilding_ = false;
  std::string next_key_to_rebuild_;
};

// Appends the operations that replace a candidate's record with a claim, guarded by the record being unchanged.
void add_elect_candidate(CommandBuilder& command, const keyspace::View& view, const std::string& name,
                         const Candidate& candidate);

// Returns whether the command may put a successor directly behind the owner. If a pinned successor is the only one in
// the way, the command turns it back into a candidate.
[[nodiscard]] bool make_room_for_successor(CommandBuilder& command, const keyspace::View& view,
                                           const ElectionClaims& line);

// Observers get a shorter list of candidates, because it is sent on every change.
inline constexpr size_t kObservedCandidatesMax = 32;
// Lists the election's candidates without their values.
[[nodiscard]] v1::Candidates candidates_of(const keyspace::View& view, const Elections& elections,
                                           const std::string& name);

}  // namespace conclave::coordination
