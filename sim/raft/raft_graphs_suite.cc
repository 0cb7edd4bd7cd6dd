// Tests every connectivity graph: the 4,096 directed graphs on four servers, then the 1,024 undirected graphs on five.
// Seed s selects graph s - 1, and higher seeds wrap around with different leaders and logs. The graph is imposed on a
// loaded cluster in which some followers lag. If some server is connected to a quorum in both directions, a leader must
// emerge within five election timeouts and then keep committing writes in the same term for five more.
#include <algorithm>
#include <cstdio>

#include "sim/raft/raft_cluster.h"
#include "sim/raft/raft_suite.h"
#include "sim/run/runner.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr uint64_t kDirectedGraphCount = 4096;
constexpr uint64_t kUndirectedGraphCount = 1024;
constexpr int64_t kElectionTimeoutsAllowed = 5;
constexpr Duration kPollInterval = milliseconds(10);
constexpr Duration kWriteInterval = milliseconds(50);
// A leader counts as making progress if it commits a write at least this often.
constexpr Duration kCommitGapMax = milliseconds(500);
// The client id for this suite's writes. No regular client uses it.
constexpr uint32_t kWriterClientId = kRegisterClientsMax - 1;

class GraphRun {
 public:
  GraphRun(World& world, RaftCluster& cluster, Duration election_timeout)
      : world_(world), cluster_(cluster), election_timeout_(election_timeout), leaderships_(world.size()) {}

  // Advances time while sending writes to every server that considers itself the leader.
  void run_for(Duration time) {
    const Instant end = world_.now() + time;
    while (world_.now() < end) {
      world_.run_for(kPollInterval);
      sample_leaderships();
    }
  }

  // Makes a random server the leader and lets some followers fall behind.
  bool prepare(Random& random) {
    run_for(seconds(1));
    const size_t wanted = random.below(world_.size());
    for (int attempt = 0; attempt < 40 && cluster_.leader() != wanted; ++attempt) {
      if (const size_t leads = cluster_.leader(); leads != SIZE_MAX) {
        (void)cluster_.server(leads)->transfer(cluster_.id_of(wanted));
      }
      run_for(milliseconds(100));
    }
    if (cluster_.leader() != wanted) return false;
    // Cut off a minority of the followers, each for a different time before the graph is imposed.
    size_t behind = random.below((world_.size() - 1) / 2 + 1);
    for (size_t node = (wanted + 1) % world_.size(); behind > 0; node = (node + 1) % world_.size(), --behind) {
      for (size_t other = 0; other < world_.size(); ++other) {
        world_.network().set_open(CutLayer::kCut, other, node, false);
        world_.network().set_open(CutLayer::kCut, node, other, false);
      }
      run_for(random.between(milliseconds(20), Duration(milliseconds(400))));
    }
    return true;
  }

  // Imposes the graph and returns whether a leader becomes stable in time.
  bool reaches_stable_leader(const Connectivity& graph) {
    world_.network().clear(CutLayer::kCut);
    world_.network().set_topology(CutLayer::kGraph, graph);
    graph_imposed_at_ = world_.now();
    for (Leadership& lead : leaderships_) lead.commit = 0;
    while (world_.now() < graph_imposed_at_ + 2 * kElectionTimeoutsAllowed * election_timeout_ + kPollInterval) {
      world_.run_for(kPollInterval);
      sample_leaderships();
      for (const Leadership& lead : leaderships_) {
        if (!lead.is_leader) continue;
        const Instant since = std::max(lead.since, graph_imposed_at_);
        const bool in_time = since <= graph_imposed_at_ + kElectionTimeoutsAllowed * election_timeout_;
        const bool lasted = world_.now() >= since + kElectionTimeoutsAllowed * election_timeout_;
        if (in_time && lasted && lead.commit > 0 && world_.now() - lead.committed_at <= kCommitGapMax) return true;
      }
    }
    return false;
  }

 private:
  struct Leadership {
    bool is_leader = false;
    Term term;
    Instant since{};
    uint64_t commit = 0;  // zero until the first commit after the graph was imposed
    Instant committed_at{};
  };

  void sample_leaderships() {
    const bool writes = world_.now() >= next_write_at_;
    if (writes) next_write_at_ = world_.now() + kWriteInterval;
    for (size_t node = 0; node < world_.size(); ++node) {
      RaftServer& server = *cluster_.server(node);
      if (server.core() == nullptr) continue;
      Leadership& lead = leaderships_[node];
      const raft::Status status = server.core()->status();
      const bool is_leader = status.role == raft::Role::kLeader;
      if (!is_leader || !lead.is_leader || lead.term != status.term) {
        lead = {.is_leader = is_leader, .term = status.term, .since = world_.now()};
        last_commit_[node] = status.commit;
      }
      if (!is_leader) continue;
      if (status.commit != last_commit_[node]) {
        last_commit_[node] = status.commit;
        lead.commit = status.commit.value();
        lead.committed_at = world_.now();
      }
      if (writes) server.write({.client = kWriterClientId, .sequence = ++sequence_, .value = sequence_});
    }
  }

  World& world_;
  RaftCluster& cluster_;
  Duration election_timeout_;
  std::vector<Leadership> leaderships_;
  std::array<LogIndex, 8> last_commit_{};
  Instant graph_imposed_at_{};
  Instant next_write_at_{};
  uint64_t sequence_ = 0;
};

RunResult run(RunContext& context) {
  RunResult result;
  const uint64_t number = (context.seed - 1) % (kDirectedGraphCount + kUndirectedGraphCount);
  const bool directed = number < kDirectedGraphCount;
  const uint64_t bits = directed ? number : number - kDirectedGraphCount;
  const size_t size = directed ? 4 : 5;
  const Connectivity graph = directed ? Connectivity::directed(size, bits) : Connectivity::undirected(size, bits);
  SwarmParameters parameters = fault_free_parameters(context.seed, size);
  RaftKnobs knobs;
  knobs.is_spare.assign(size, false);
  knobs.voters = size;
  knobs.clients = 3;
  knobs.mean_think_time = milliseconds(100);
  knobs.ring_sectors = 2048;
  const std::string name = fmt::format("{} graph {:#x} on {}", directed ? "directed" : "undirected", bits, size);
  result.parameters = name;
  RaftServer::set_verbose(context.verbose);
  World world(parameters, *context.decisions);
  RaftCluster cluster(world, knobs, result);
  const Instant began = world.now();
  cluster.install();
  cluster.start_clients();
  GraphRun graph_run(world, cluster, knobs.options.election_timeout);
  Random random = context.decisions->generator("graphs");
  const bool prepared = graph_run.prepare(random);
  const size_t leads = cluster.leader();
  ++result.counts["graphs"];
  if (!prepared) {
    result.verdict = Verdict::kLiveness;
    result.message = "no leader to begin with";
  } else if (graph.has_node_reaching_quorum() || context.setting("demand-always", 0) != 0) {
    ++result.counts["graphs that leave a server connected to a quorum both ways"];
    if (graph_run.reaches_stable_leader(graph)) {
      ++result.counts["of these, with a stable leader in five election timeouts"];
    } else {
      result.verdict = Verdict::kLiveness;
      result.message = fmt::format("{}: no stable leader; machine {} led before", name, leads);
    }
  } else {
    // No stable leader is possible, so only safety is checked.
    world.network().clear(CutLayer::kCut);
    world.network().set_topology(CutLayer::kGraph, graph);
    graph_run.run_for(2 * knobs.options.election_timeout);
  }
  if (cluster.check().violation().empty() && result.verdict == Verdict::kOk) {
    result.message = cluster.check_history();
  } else if (!cluster.check().violation().empty()) {
    result.message = cluster.check().violation();
  }
  if (!result.message.empty() && result.verdict == Verdict::kOk) result.verdict = Verdict::kSafety;
  result.digest = world.digest().value();
  result.simulated_time = world.now() - began;
  result.events = world.scheduler().events_run();
  return result;
}

}  // namespace

void add_raft_graphs_suite() {
  add_suite({.name = "raft-graphs",
             .description = "a leader in every graph that allows one: seed s is graph s - 1",
             .run = &run,
             .default_last_seed = kDirectedGraphCount + kUndirectedGraphCount});
}

}  // namespace conclave::sim
