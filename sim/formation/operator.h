// An operator who founds, grows, wipes and restores a cluster at random, and makes mistakes: wrong lists, old
// directories, restores on only some machines or beside a running cluster, and one machine's clock far off.
//
// The operator keeps to what the rules assume. Only one machine ever has a wrong clock, and a directory is never put
// back once its machine has gone on in the same history with another.
#pragma once

#include <array>
#include <optional>
#include <string>
#include <vector>

#include "sim/formation/world.h"

namespace conclave::sim {

class FormationOperator {
 public:
  // `world` must outlive this object. With `is_verbose`, each action is printed to stderr.
  FormationOperator(FormationWorld& world, bool is_verbose);

  void found_first_cluster();
  void act_at_random();
  // Heals the network, starts every server, and does only what the servers advise. Returns why that did not lead to a
  // cluster whose members all replicate, or an empty string.
  [[nodiscard]] std::string follow_advice();

 private:
  struct Snapshot {
    HistoryState state;
    LogIndex index;
  };

  void say(const std::string& text);
  [[nodiscard]] size_t any_machine() { return random_.below(kFormationMachines); }
  void start_with(size_t machine, StartCommand command);
  void wipe(size_t machine);
  void set_aside(size_t machine);
  void put_back(size_t machine, std::optional<SimDirectory> directory);
  void forget_outdated_directories();
  void init(size_t machine);
  void start_over();
  void grow();
  void save_snapshot();
  // Returns false if the restore was refused for the machine's clock.
  bool restore(size_t machine, const Snapshot& snapshot, const std::vector<size_t>& join);
  void restore_some();
  void toggle_clock();

  void follow_advice_of(size_t machine);
  [[nodiscard]] bool has_prepared_majority();
  [[nodiscard]] bool is_restore_blocked_by_leader();
  [[nodiscard]] std::string describe_servers();
  [[nodiscard]] bool is_healthy();

  FormationWorld& world_;
  Random& random_;
  const bool is_verbose_;
  const size_t machine_with_bad_clock_;
  std::vector<Snapshot> snapshots_;
  std::array<std::optional<SimDirectory>, kFormationMachines> old_directories_;
  std::array<std::optional<SimDirectory>, kFormationMachines> prepared_copies_;  // as in the image of a machine
  std::array<std::optional<Snapshot>, kFormationMachines> restored_from_;
};

}  // namespace conclave::sim
