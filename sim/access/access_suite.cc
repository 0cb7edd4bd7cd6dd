#include "sim/access/access_suite.h"

#include <algorithm>
#include <utility>

#include "sim/access/access_clients.h"
#include "sim/node/node_suite.h"

namespace conclave::sim {
namespace {

RunResult run_access(RunContext& context) {
  const bool is_fault_free = context.setting("calm", 0) != 0;
  const SwarmParameters parameters = is_fault_free ? fault_free_parameters(context.seed, context.setting("nodes", 3))
                                                   : draw_workload_parameters(context.seed);
  NodeKnobs knobs = draw_node_knobs(parameters);
  add_access_clients(knobs);
  return run_workloads(context, parameters, knobs,
                       is_fault_free ? std::nullopt : std::optional<size_t>(context.seed % parameters.nodes));
}

}  // namespace

void add_access_clients(NodeKnobs& knobs) {
  // With the smallest queues, most calls would be rejected before they reach access control.
  knobs.replica.writes_pending_max = std::max<size_t>(knobs.replica.writes_pending_max, 32);
  knobs.replica.reads_pending_max = std::max<size_t>(knobs.replica.reads_pending_max, 32);
  knobs.replica.raft.uncommitted_bytes_max = std::max<size_t>(knobs.replica.raft.uncommitted_bytes_max, 8192);
  knobs.replica.snapshot_threshold_bytes = std::min<uint64_t>(knobs.replica.snapshot_threshold_bytes, 16'384);
  knobs.workloads.push_back(workload<AccessClients>());
}

void add_access_suite() {
  Suite suite{.name = "access",
              .description = "the whole API under users, roles and permissions that change all the time",
              .run = &run_access};
  suite.expected_counts = {"allowed: KV/Txn",
                           "refused: KV/Txn",
                           "allowed: KV/Range",
                           "refused: KV/Range",
                           "allowed: Lease/LeaseRevoke",
                           "refused: Lease/LeaseRevoke",
                           "allowed: Locks/Acquire",
                           "refused: Locks/Acquire",
                           "allowed: Queues/Create",
                           "refused: Queues/Create",
                           "allowed: Watch/Watch",
                           "refused: Watch/Watch",
                           "allowed: changes of the rules",
                           "refused: changes of the rules",
                           "allowed: Auth/Authenticate",
                           "calls aimed at a server with outdated rules",
                           "copies of dead tasks judged",
                           "deaths after a setter's revocation",
                           "entries judged",
                           "entries stopped at apply",
                           "events judged",
                           "locks released without a right to them",
                           "snapshots installed",
                           "watches ended by their server",
                           "writes proposed again"};
  suite.coverage_mark_files = {"src/api/call/call.cc", "src/api/native/session_adoptions.cc"};
  suite.default_last_seed = 40;
  add_suite(std::move(suite));
}

}  // namespace conclave::sim
