// Checks that elections choose the best candidate, by priority and then by age. An election command records the
// revision at which the candidates were read, and every remaining candidate from before that revision must have been
// considered.
//
// The check does not cover claims queued behind other claims, successors named by the leader, or later candidates.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "sim/node/node_check.h"

namespace conclave::sim {

class CandidateCheck {
 public:
  explicit CandidateCheck(NodeCheck& check) : check_(check) {}

  // `revision` is the revision before the command. `is_transfer` means that the leader named its successor.
  void on_command(const NodeCheck::AppliedCommand& command, int64_t revision, bool is_transfer);

  // These count the elections, and the candidates that were correctly passed over.
  [[nodiscard]] uint64_t elections() const { return election_count_; }
  [[nodiscard]] uint64_t passed_over_count() const { return passed_over_count_; }
  // Returns how often a queued claim was turned back into a candidacy.
  [[nodiscard]] uint64_t restored_candidacy_count() const { return restored_candidacy_count_; }

 private:
  struct Candidate {
    int32_t priority = 0;
    uint64_t campaign_index = 0;  // the ordinal of the command that created the candidacy
    int64_t revision = 0;         // the revision when the candidate's record was written
  };

  void check_elected(const std::string& name, int64_t session, int64_t read_revision);

  NodeCheck& check_;
  std::map<std::string, std::map<int64_t, Candidate>> candidates_;          // keyed by election name, then session
  std::map<std::pair<std::string, int64_t>, Candidate> former_candidates_;  // candidates whose record was deleted
  uint64_t command_count_ = 0;
  uint64_t election_count_ = 0;
  uint64_t passed_over_count_ = 0;
  uint64_t restored_candidacy_count_ = 0;
};

}  // namespace conclave::sim
