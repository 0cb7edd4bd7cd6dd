// One simulated server process: the production Formation and Raft on a SimDirectory. Writes to the log are durable at
// once. Formation's records become durable later, as FormationHost allows, and the process may die before or behind
// each.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/random.h"
#include "node/repair_evidence.h"
#include "raft/raft.h"
#include "server/formation/formation.h"
#include "sim/formation/machine.h"

namespace conclave::sim {

class FormationProcess final : private server::FormationHost {
 public:
  // What the world shares with its processes. It must outlive them.
  struct Surroundings {
    Instant now{std::chrono::seconds(1000)};
    Random random;
    FormationCheck check;
    std::vector<int64_t> clock_errors = std::vector<int64_t>(kFormationMachinesMax);  // in microseconds, by machine
    bool has_sudden_deaths = true;
    size_t machines = kFormationMachines;
    bool records_removals = true;  // as from feature level 13 on
    std::set<NodeId> removed;      // no other server may stop as removed
    std::map<std::string, uint64_t> counts;

    [[nodiscard]] int64_t wall_microseconds(size_t machine) const;
  };
  struct Frame {
    std::string bytes;
    HistoryState sender;
  };
  // An outgoing link, which FormationWorld connects and drains.
  struct Link {
    size_t machine = 0;
    std::optional<BootNumber> connected_boot;  // of the process at the other end
    Instant next_dial_at{};
    Instant refused_until{};  // Before then, it dials only with a greeting.
    std::deque<Frame> frames;
  };

  // `directory` must outlive the process, and its origin must not be kSuperseded.
  FormationProcess(Surroundings& surroundings, size_t machine, SimDirectory& directory, StartCommand command,
                   BootNumber boot_to_exceed = {});

  void tick();
  void propose(uint64_t command);
  void add_member(size_t machine, MemberRole role = MemberRole::kPromotable);
  void remove_member(NodeId member);
  // A server of its cluster has dialled it.
  void on_call(NodeId from);
  void on_link_up(NodeId peer);
  void on_link_broken(NodeId peer);
  void on_frame(NodeId from, const Frame& frame);
  void on_members_announced(const Membership& members) { announced_members_ = members; }

  // Like server::PeerDirectory::is_known().
  [[nodiscard]] bool admits(NodeId caller) const;
  [[nodiscard]] bool has_record_of_removal(NodeId id) const { return removal_records_.contains(id); }
  [[nodiscard]] bool is_member_with_leader() const;
  // If this is set, the process has ended and starts again by itself.
  [[nodiscard]] BootNumber boot_to_exceed() const { return boot_to_exceed_; }
  [[nodiscard]] server::Formation& formation() { return *formation_; }
  [[nodiscard]] const raft::Raft* raft() const { return raft_.get(); }  // null until the replica starts
  [[nodiscard]] std::map<NodeId, Link>& links() { return links_; }
  [[nodiscard]] const SimDirectory& directory() const { return *directory_; }
  [[nodiscard]] const HistoryState& state() const { return state_; }
  // It also changes when the process takes other ids, since that closes its links.
  [[nodiscard]] BootNumber link_boot() const { return link_boot_; }
  [[nodiscard]] size_t machine() const { return machine_; }
  [[nodiscard]] Instant started_at() const { return started_at_; }
  [[nodiscard]] bool is_dead() const { return is_dead_; }
  [[nodiscard]] bool is_founding() const { return is_writing_first_entry_; }

 private:
  // server::FormationHost
  void send(NodeId to, std::string frame) override;
  std::vector<NodeId> peers() override;
  server::Bootstrap::LinkProblem link_problem(NodeId) override { return {}; }
  std::string name_of(NodeId member) override;
  uint64_t random() override { return surroundings_.random.next(); }
  int64_t wall_microseconds() override { return surroundings_.wall_microseconds(machine_); }
  void save_generation(const server::GenerationRecord& record) override;
  void save_origin(const server::Origin& origin) override;
  void reopen(ClusterId cluster, NodeId node) override { reopening_as_ = {cluster, node}; }
  void read_again(bool may_give_up_data) override;
  void write_first_entry() override { is_writing_first_entry_ = true; }
  void start_replica(Duration sole_voter_wait) override;
  server::ReplicaFacts replica() override;
  std::optional<DurableWatermark> watermark_of(NodeId member) override { return raft_->watermark_of(member); }
  bool is_rolled_back(const DurableWatermark& own) override { return raft_->is_rolled_back(own); }
  void report_rollback(const DurableWatermark& own) override;
  std::optional<LogIndex> no_member_since(NodeId id) override {
    const bool is_certain = surroundings_.records_removals && !raft_->was_member_since_snapshot(id);
    return is_certain ? std::optional(LogIndex(1)) : std::nullopt;
  }
  void expect_peer(NodeId peer) override { announced_members_.set({.id = peer}); }
  void stop_superseded(ClusterId cluster) override;
  void stop_removed() override;
  void report(Event event, NodeId peer) override;

  [[nodiscard]] server::DirectoryContents open(ClusterId cluster, NodeId node);
  void draw_boot_number();
  void start_again_above(BootNumber boot);
  [[nodiscard]] bool is_in_join(NodeId id) const;
  [[nodiscard]] bool may_miss_members() const;
  void apply_committed();
  void die_perhaps();
  void finish_saves();
  void finish_reopening();
  void update_links();
  void finish_first_entry();
  void step(const raft::Input& input);

  Surroundings& surroundings_;
  const size_t machine_;
  SimDirectory* directory_;
  SimDirectory directory_after_death_;  // takes the writes of a dead process until the world removes it
  const StartCommand command_;
  const int64_t highest_token_at_start_;
  const Instant started_at_ = surroundings_.now;
  BootNumber link_boot_;
  BootNumber boot_;
  BootNumber boot_to_exceed_;
  std::vector<std::function<void()>> unfinished_saves_;
  std::optional<std::pair<ClusterId, NodeId>> reopening_as_;
  bool is_reading_again_ = false;
  std::optional<node::RepairEvidence> repair_evidence_;
  bool accepts_unlisted_ = false;
  bool is_writing_first_entry_ = false;
  bool is_dead_ = false;
  Membership announced_members_;
  std::set<NodeId> callers_;
  std::set<NodeId> removal_records_;  // It replays them at each start, because no log is compacted.
  std::map<NodeId, Link> links_;
  std::unique_ptr<server::Formation> formation_;
  std::unique_ptr<raft::Raft> raft_;
  HistoryState state_;
  HistoryState received_snapshot_;
  LogIndex applied_;
};

}  // namespace conclave::sim
