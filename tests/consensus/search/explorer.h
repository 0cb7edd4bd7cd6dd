// The guided search. Random runs rarely get far, because most steps undo the disorder that earlier ones have made. So
// the explorer keeps the shortest schedule for each value of each view that it has seen. A run replays a schedule whose
// value is rare, adds some random steps, and ends by demanding progress.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <unordered_map>
#include <vector>

#include "base/random.h"
#include "tests/consensus/search/run.h"
#include "tests/consensus/search/schedule.h"
#include "tests/consensus/search/views.h"

namespace conclave::search {

class Explorer {
 public:
  Explorer(const Theme& theme, uint64_t seed) : theme_(theme), random_(seed) {}

  // Makes one run. Returns its violation, or an empty string.
  [[nodiscard]] std::string run_once();
  // Returns the schedule of the present or last run, up to and including the step that is being taken.
  [[nodiscard]] const Schedule& schedule() const { return schedule_; }
  [[nodiscard]] size_t states() const;

 private:
  // Kept schedules share their beginnings, as paths in a tree. Node 0 is the empty schedule.
  struct Node {
    uint32_t parent = 0;
    Step step;
  };
  struct State {
    uint32_t node = 0;
    uint32_t length = 0;
    uint32_t visits = 0;
  };
  struct Archive {
    std::unordered_map<uint64_t, uint32_t> index_by_hash;
    std::vector<State> states;
  };
  using Weights = std::array<uint32_t, kKinds + 1>;

  void choose_beginning();
  [[nodiscard]] Ending draw_ending();
  [[nodiscard]] Weights draw_weights();
  [[nodiscard]] uint8_t any_server() { return static_cast<uint8_t>(random_.between(1, theme_.servers)); }
  void take_random_step(Run& run, Kind kind);
  void let_some_servers_talk(Run& run);
  void take(Run& run, const Step& step);
  [[nodiscard]] bool is_within_bounds(Run& run) const;
  void keep_if_new(Run& run);

  const Theme& theme_;
  Random random_;
  uint64_t runs_ = 0;
  std::vector<Node> nodes_{Node()};
  std::array<Archive, kViews> archives_;

  // The present run.
  Schedule schedule_;
  uint32_t node_ = 0;      // its longest beginning that is in the tree
  size_t kept_steps_ = 0;  // the length of that beginning
  size_t steps_max_ = 0;
  std::array<uint64_t, kViews> views_{};
  bool has_found_new_state_ = false;
  bool is_done_ = false;
};

}  // namespace conclave::search
