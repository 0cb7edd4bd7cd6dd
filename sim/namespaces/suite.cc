#include "sim/namespaces/suite.h"

#include <algorithm>
#include <utility>

#include "sim/namespaces/teams.h"
#include "sim/node/node_suite.h"

namespace conclave::sim {
namespace {

RunResult run_namespaces(RunContext& context) {
  // Fairness and rates have exact bounds only without faults.
  const bool is_fault_free = context.seed % 3 == 0;
  const SwarmParameters parameters =
      is_fault_free ? fault_free_parameters(context.seed, 3) : draw_workload_parameters(context.seed);
  NodeKnobs knobs = is_fault_free ? NodeKnobs() : draw_node_knobs(parameters);
  add_teams(knobs, is_fault_free);
  return run_workloads(context, parameters, knobs, is_fault_free ? std::nullopt : std::optional<size_t>(0));
}

}  // namespace

void add_teams(NodeKnobs& knobs, bool is_fault_free) {
  knobs.fair_window = {.bytes_min = Teams::kWindowBytes, .bytes_max = Teams::kWindowBytes};
  // A burst would overflow this queue, if its writes did not take turns.
  knobs.replica.writes_pending_max = 64;
  knobs.replica.reads_pending_max = std::max<size_t>(knobs.replica.reads_pending_max, 128);
  knobs.replica.raft.uncommitted_bytes_max = std::max<size_t>(knobs.replica.raft.uncommitted_bytes_max, 8192);
  knobs.replica.snapshot_threshold_bytes = 16'384;
  // With smaller chunks, a slow link carries a snapshot more slowly than the teams write, and its server never catches
  // up.
  knobs.storage.chunk_bytes = std::max<size_t>(knobs.storage.chunk_bytes, 4096);
  knobs.storage.segment_bytes = std::min<uint64_t>(knobs.storage.segment_bytes, uint64_t{1} << 20);
  // A full cluster refuses the quiet team too.
  knobs.fills_quota = false;
  knobs.workloads.push_back(workload<Teams>(is_fault_free));
}

void add_namespaces_suite() {
  Suite suite{
      .name = "namespaces", .description = "the usage, limits and fair shares of teams", .run = &run_namespaces};
  suite.expected_counts = {"bursts overtaken", "leases kept from another team", "scheduled runs",
                           "snapshots installed"};
  for (const char* const path : {"/etcdserverpb.KV/Put", "/etcdserverpb.KV/Txn", "/etcdserverpb.Lease/LeaseGrant",
                                 "/conclave.v1.Sessions/Open"}) {
    suite.expected_counts.push_back(fmt::format("refused by a limit: {}", path));
    suite.expected_counts.push_back(fmt::format("within a limit: {}", path));
  }
  suite.coverage_mark_files = {"src/api/admission/fair_writes.cc", "src/api/admission/limiter.cc"};
  suite.default_last_seed = 60;
  add_suite(std::move(suite));
}

}  // namespace conclave::sim
