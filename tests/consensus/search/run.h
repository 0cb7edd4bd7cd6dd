// One run of a schedule on a test cluster of the real Raft. It can write down what it does, as a scenario.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "raft/testing/cluster.h"
#include "tests/consensus/search/rollback.h"
#include "tests/consensus/search/schedule.h"

namespace conclave::search {

class Run {
 public:
  // The cluster begins with server 1 as its leader. Each command is appended to `scenario`, unless that is null, before
  // it is carried out.
  Run(const Theme& theme, std::string* scenario);
  Run(const Run&) = delete;
  Run& operator=(const Run&) = delete;

  // Returns false, and does nothing, if the step is not possible now or has been taken too often.
  bool take(const Step& step);
  // Ends all faults but those of `ending`, and demands progress.
  void finish(const Ending& ending);

  // Returns true after a violation, or a fault that Raft does not promise to withstand.
  [[nodiscard]] bool is_over() const { return !violation().empty() || is_excused(); }
  [[nodiscard]] std::string violation() const;
  [[nodiscard]] const Theme& theme() const { return theme_; }
  [[nodiscard]] raft::Cluster& cluster() { return cluster_; }
  [[nodiscard]] const Rollback& rollback() const { return rollback_; }

 private:
  [[nodiscard]] bool is_excused() const { return rollback_.stage() == Rollback::Stage::kExcused; }
  [[nodiscard]] bool leads(uint64_t id) { return cluster_.up(id) && cluster_.raft(id).role() == raft::Role::kLeader; }
  bool move_message(const Step& step);
  bool take_network_step(const Step& step);
  bool take_request_step(const Step& step);
  bool take_disk_step(const Step& step);
  bool change_members(const Step& step);
  bool take_snapshot(uint64_t id, uint64_t keep);
  void demand_progress(const Ending& ending);
  void crash(uint64_t id);
  void restart(uint64_t id);
  void start_disk(uint64_t id);
  void start_snapshots(uint64_t id);
  void link_up(uint64_t id, uint64_t peer);
  void drop_all();
  void heal();
  void enable_clock_lease();
  void begin_contested_election();

  template <class... Arguments>
  void say(fmt::format_string<Arguments...> format, Arguments&&... arguments) {
    if (scenario_ != nullptr) *scenario_ += "> " + fmt::format(format, std::forward<Arguments>(arguments)...) + "\n";
  }

  const Theme& theme_;
  std::string* scenario_;
  raft::Cluster cluster_;
  Rollback rollback_;
  std::array<int, kKinds> taken_{};
  std::string missing_progress_;
};

}  // namespace conclave::search
