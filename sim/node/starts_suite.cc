#include "sim/node/starts_suite.h"

#include <algorithm>
#include <array>
#include <string>
#include <utility>
#include <vector>

#include "sim/node/node_cluster.h"
#include "sim/run/cluster_run.h"
#include "sim/run/swarm.h"

namespace conclave::sim {
namespace {

class StartsScenario {
 public:
  StartsScenario(RunContext& context, RunResult& result)
      : context_(context),
        result_(result),
        random_(context.seed),
        parameters_(fault_free_parameters(context.seed, std::array<size_t, 4>{1, 3, 3, 5}.at(context.seed % 4))),
        world_(parameters_, *context.decisions),
        cluster_(world_, make_knobs(), false, result) {}

  void run() {
    NodeServer::set_verbose(context_.verbose);
    const Instant began = world_.now();
    cluster_.install();
    cluster_.start_clients();
    while (world_.now() - began < context_.time && result_.verdict == Verdict::kOk) {
      world_.run_for(random_.between(Duration(std::chrono::seconds(1)), std::chrono::seconds(4)));
      boot_some_with_fault();
      end_fault();
      wait_for([this] { return why_not_whole(); });
    }
    cluster_.begin_liveness_phase(std::vector<bool>(world_.size(), true));
    wait_for([this] { return cluster_.why_not_converged(); });
    result_.simulated_time = world_.now() - began;
    result_.digest = world_.digest().value();
    result_.events = world_.scheduler().events_run();
    cluster_.count(result_);
    finish_run(cluster_, world_, context_, result_);
  }

 private:
  NodeKnobs make_knobs() {
    NodeKnobs knobs;
    knobs.is_spare.assign(parameters_.nodes, false);
    knobs.storage.segment_bytes = wal::kSegmentBytesMin << (2 * random_.below(3));
    knobs.replica.batch_bytes_max = knobs.replica.raft.bytes_per_message_max = knobs.storage.segment_bytes / 4;
    knobs.replica.snapshot_threshold_bytes = uint64_t{2048} << random_.below(6);
    knobs.clients = 4;
    knobs.lease_clients = knobs.lock_clients = 2;
    knobs.obscure_files = [this](size_t node, env::ObscuredDisk& disk) {
      if (fault_ != env::ObscuredDisk::Fault::kNone) disk.obscure(fault_, obscured_prefix(node));
    };
    return knobs;
  }

  // All servers of a round get the same kind of file, as after a fault of storage that they share.
  std::string obscured_prefix(size_t node) {
    constexpr std::array kGroups = {"wal/manifest-", "wal/segment-", "wal/", "snapshots/", ""};
    if (file_choice_ < kGroups.size()) return kGroups.at(file_choice_);
    SimDisk& disk = world_.machine(node).disk;
    const Result<wal::ManifestReadResult> found = wal::read_manifests(disk);
    if (file_choice_ % 3 == 0 && found && found->valid) return wal::segment_path(found->manifest.segments.back().slot);
    const std::vector<std::string> paths = disk.durable_image().paths();
    return paths.at(random_.below(paths.size()));
  }

  void boot_some_with_fault() {
    const size_t first = random_.below(world_.size());
    const size_t count = 1 + random_.below(world_.size());
    fault_ = random_.coin() ? env::ObscuredDisk::Fault::kAbsent : env::ObscuredDisk::Fault::kUnreadable;
    file_choice_ = random_.below(13);
    const Duration pause_max = random_.coin() ? std::chrono::milliseconds(1) : std::chrono::seconds(8);
    for (size_t i = 0; i < count; ++i) {
      restart((first + i) % world_.size());
      world_.run_for(random_.between(Duration::zero(), pause_max));
    }
    fault_ = env::ObscuredDisk::Fault::kNone;
    if (servers_in_doubt() > world_.size() / 2) ++result_.counts["majorities in doubt"];
    const size_t before = servers_in_doubt();
    world_.run_for(random_.between(Duration::zero(), 3 * node::kRepairDelay));
    result_.counts["servers repaired by their cluster"] += before - servers_in_doubt();
  }

  // A server in doubt sees the fault end by itself. One that runs with holes has the fault until its next boot.
  void end_fault() {
    for (size_t node = 0; node < world_.size(); ++node) {
      NodeServer* const server = cluster_.server(node);
      if (server == nullptr) continue;
      server->reveal_files();
      if (random_.chance(1, 4) || (server->replica() != nullptr && server->replica()->raft().status().has_gap))
        restart(node);
    }
  }

  void restart(size_t node) {
    world_.crash(node, random_.coin() ? CrashMode::kPowerLoss : CrashMode::kProcessKilled);
    world_.start(node);
  }

  size_t servers_in_doubt() {
    size_t count = 0;
    for (size_t node = 0; node < world_.size(); ++node) {
      if (cluster_.server(node) != nullptr && cluster_.server(node)->is_in_doubt()) ++count;
    }
    return count;
  }

  std::string why_not_whole() {
    for (size_t node = 0; node < world_.size(); ++node) {
      NodeServer* const server = cluster_.server(node);
      if (server == nullptr) return "a server is down";
      const raft::Status status = server->replica() == nullptr ? raft::Status() : server->replica()->raft().status();
      if (!status.voter || !status.leader.is_set()) return "after the fault, " + server->describe();
    }
    return {};
  }

  void wait_for(const std::function<std::string()>& obstacle) {
    if (result_.verdict != Verdict::kOk) return;
    const Instant deadline = world_.now() + std::chrono::seconds(60);
    while (!obstacle().empty() && world_.now() < deadline) world_.run_for(std::chrono::milliseconds(100));
    result_.message = cluster_.check().has_silent_loss() ? "a server votes without data that it has acknowledged"
                                                         : cluster_.check().violation();
    if (!result_.message.empty()) {
      result_.verdict = Verdict::kSafety;
    } else if (result_.message = obstacle(); !result_.message.empty()) {
      result_.verdict = Verdict::kLiveness;
    }
  }

  RunContext& context_;
  RunResult& result_;
  Random random_;
  env::ObscuredDisk::Fault fault_ = env::ObscuredDisk::Fault::kNone;
  uint64_t file_choice_ = 0;
  const SwarmParameters parameters_;
  World world_;
  NodeCluster cluster_;
};

RunResult run_starts(RunContext& context) {
  RunResult result;
  StartsScenario(context, result).run();
  return result;
}

}  // namespace

void add_starts_suite() {
  add_suite({.name = "node-starts",
             .description = "any number of servers boot while files are absent or unreadable for a while",
             .run = &run_starts,
             .expected_counts = {"majorities in doubt", "servers repaired by their cluster"},
             .default_last_seed = 100});
}

}  // namespace conclave::sim
