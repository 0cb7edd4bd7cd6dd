// Machines with their directories, processes and links, advanced in fixed steps. Links behave as those of
// net/peer/peer_links.h do: they refuse another cluster or id, deliver a greeting even then, and are dialled again
// later. The world also checks rule 9 of docs/internals/safety.md, because only it knows who could have reached whom.
#pragma once

#include <array>
#include <memory>

#include "sim/formation/process.h"

namespace conclave::sim {

class FormationWorld {
 public:
  struct Machine {
    SimDirectory directory;
    StartCommand command;
    std::unique_ptr<FormationProcess> process;  // null while the server is down
    bool is_cut_off = false;
    bool is_port_closed = false;  // It can dial the others, but they cannot dial it.
    // Its directory is from before its removal. No client writes to it, and no member may accept its link.
    bool is_image = false;
  };

  explicit FormationWorld(uint64_t seed) : surroundings_{.random = Random(seed)} {}

  // Does nothing if the server runs. A superseded directory refuses to start, as a real one does.
  void start(size_t machine);
  void kill(size_t machine) { machines_.at(machine).process.reset(); }
  // Clients write to every leader meanwhile. It returns early after a violation.
  // If all machines are voters, stops one for good and restarts another. Returns an empty string if writes go on.
  [[nodiscard]] std::string demand_progress_of_majority();
  void run_for(Duration duration);

  [[nodiscard]] Machine& machine(size_t index) { return machines_.at(index); }
  [[nodiscard]] FormationProcess::Surroundings& surroundings() { return surroundings_; }
  // Returns the leader that has the most members, or null.
  [[nodiscard]] FormationProcess* leader();

 private:
  // One machine's server counts another's as a member of a different cluster.
  struct StandingClaim {
    Instant reachable_since = kNever;
  };

  void step();
  void serve_link(size_t from, NodeId to, FormationProcess::Link& link);
  void dial(FormationProcess& sender, NodeId to, FormationProcess::Link& link);
  void check_restore(size_t machine, bool has_just_begun);
  void check_claim(size_t from, size_t to);
  [[nodiscard]] FormationProcess* reachable(size_t from, size_t to);

  FormationProcess::Surroundings surroundings_;
  std::array<Machine, kFormationMachinesMax> machines_;
  std::array<std::array<StandingClaim, kFormationMachinesMax>, kFormationMachinesMax> claims_;
  std::array<std::array<NodeId, kFormationMachinesMax>, kFormationMachinesMax> incoming_ids_;  // by receiver and sender
  // Since when each server has been in reach of another, with a leader and with that one as a member.
  std::array<std::array<Instant, kFormationMachinesMax>, kFormationMachinesMax> running_claims_since_{};
  uint64_t last_command_ = 0;
};

}  // namespace conclave::sim
