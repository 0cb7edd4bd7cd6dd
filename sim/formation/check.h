// FormationCheck knows the truth that no server can know: which histories exist, and which tokens each has given. It
// checks rules 7 and 8 of docs/internals/safety.md. FormationWorld reports violations of rule 9 to it.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/types.h"

namespace conclave::sim {

// The replicated state. Each command makes one revision, which stands for a fencing token.
struct HistoryState {
  int64_t revision = 1;
  uint64_t point = 0;  // a node in the tree of all histories; zero is the empty history
};

class FormationCheck {
 public:
  // Each command must have a number of its own.
  [[nodiscard]] HistoryState apply(const HistoryState& state, uint64_t command);
  // Returns the state with which a restored cluster continues.
  [[nodiscard]] HistoryState continue_at(const HistoryState& state, int64_t revision);
  // The highest token of the cluster that `state` comes from, and of all that were restored from it.
  [[nodiscard]] int64_t highest_token(const HistoryState& state) const;

  // A replica whose state was `sender` has sent a message, and one whose state is `receiver` is processing it.
  void on_message(const HistoryState& sender, const HistoryState& receiver);
  // `highest_token` is from the time when the founder's process started.
  void on_generation_begun(uint64_t generation, NodeId founder, int64_t revision, int64_t highest_token);

  void violate(std::string text);
  [[nodiscard]] const std::string& violation() const { return violation_; }
  [[nodiscard]] uint64_t tokens_given() const { return tokens_.size(); }

 private:
  struct Point {
    uint64_t parent = 0;
    uint64_t depth = 0;
    uint64_t root = 0;  // the first point of the cluster that was founded empty
  };
  [[nodiscard]] uint64_t point_after(uint64_t parent, uint64_t step);

  std::vector<Point> points_{Point()};
  std::map<std::pair<uint64_t, uint64_t>, uint64_t> children_;  // by parent and step
  std::map<std::pair<uint64_t, int64_t>, uint64_t> tokens_;     // the command that got each token, by root and token
  std::set<std::pair<uint64_t, NodeId>> founders_;              // by generation
  std::string violation_;
};

}  // namespace conclave::sim
