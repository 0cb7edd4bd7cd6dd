execute_process(COMMAND git rev-parse --short HEAD WORKING_DIRECTORY ${CMAKE_SOURCE_DIR}
  OUTPUT_VARIABLE CONCLAVE_COMMIT OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
if(NOT CONCLAVE_COMMIT)
  set(CONCLAVE_COMMIT "unknown")
endif()

conclave_library(conclave_sim
  SOURCES fault_overlay.cc clock.cc decisions.cc disk.cc faults.cc inode.cc nemesis.cc network.cc partitions.cc range.cc runner.cc
    scheduler.cc shrink.cc swarm.cc world.cc world_suite.cc
  DEPENDS conclave_base conclave_env)
set_source_files_properties(range.cc PROPERTIES COMPILE_DEFINITIONS CONCLAVE_COMMIT="${CONCLAVE_COMMIT}")

# The raft suites: Raft alone, with its clients and checkers.
conclave_library(conclave_sim_raft
  SOURCES hostile.cc log_sector.cc membership_changes.cc minimal_log.cc raft_check.cc raft_cluster.cc raft_graphs_suite.cc raft_history.cc raft_knobs.cc
    raft_server.cc raft_suite.cc register_machine.cc snapshot_store.cc
  DEPENDS conclave_sim conclave_raft_testing)

# The suites that run full servers without their network front end.
conclave_library(conclave_sim_node
  SOURCES candidate_check.cc claim_history.cc group_check.cc group_watcher.cc leader_check.cc lease_lateness.cc lock_check.cc lock_clients.cc node_check.cc
    node_cluster.cc node_server.cc node_suite.cc operator_check.cc pool_check.cc pool_worker.cc queue_check.cc queue_worker.cc layers_check.cc layers_suite.cc session_call.cc
    session_clients.cc session_link.cc session_operator.cc session_owner.cc session_process.cc upkeep_suite.cc
    service_host.cc access_check.cc access_clients.cc access_cluster.cc access_operator.cc access_requests.cc access_rules.cc access_suite.cc
  DEPENDS conclave_sim_raft conclave_api conclave_node conclave_layers conclave_session_core conclave_proto
  PRECOMPILES sim/node_cluster.h)

conclave_binary(simulate SOURCES simulate.cc DEPENDS conclave_sim_raft conclave_sim_node CLI11::CLI11)

conclave_test(sim_test
  SOURCES clock_test.cc decisions_test.cc disk_test.cc network_test.cc partitions_test.cc range_test.cc scheduler_test.cc
    swarm_test.cc world_test.cc
  DEPENDS conclave_sim)

conclave_test(sim_raft_test
  SOURCES minimal_log_test.cc raft_check_test.cc
  DEPENDS conclave_sim_raft)

conclave_test(sim_node_test
  SOURCES candidate_check_test.cc claim_history_test.cc leader_check_test.cc lease_lateness_test.cc lock_check_test.cc
    operator_check_test.cc layers_check_test.cc
  DEPENDS conclave_sim_node)

# Tests the command line: exit codes, --shrink and --replay.
add_test(NAME simulate.command
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/simulate_test.sh $<TARGET_FILE:simulate> ${CMAKE_CURRENT_BINARY_DIR})
set_tests_properties(simulate.command PROPERTIES TIMEOUT 300)

# Runs are single-threaded, so a few seeds suffice under sanitizers. --coverage needs the full range.
if(CONCLAVE_SANITIZE)
  set(raft_range --seeds 1-10 --seconds 30)
  set(node_range --seeds 1-20 --seconds 30)
  set(damage_range --seeds 1-10 --seconds 30)
  set(layers_range --seeds 1-10 --seconds 30)
  set(focus_range --seeds 1-5 --seconds 30)
  set(hostile_range --seeds 1-10 --seconds 30)
  set(access_range --seeds 1-3 --seconds 20)
  set(graphs_range --seeds 1-300)
else()
  set(raft_range --seeds 1-60 --seconds 60 --coverage)
  set(node_range --seeds 1-100 --seconds 60 --coverage)
  set(damage_range --seeds 1-60 --seconds 30)
  set(layers_range --seeds 1-60 --seconds 60 --coverage)
  set(focus_range --seeds 1-20 --seconds 60)
  set(hostile_range --seeds 1-60 --seconds 30)
  set(access_range --seeds 1-20 --seconds 20 --coverage)
  set(graphs_range)
endif()

# Raft alone: a range of seeds, a determinism check, the regression corpus and every connectivity graph.
add_test(NAME simulate.raft COMMAND simulate raft ${raft_range} --jobs 2)
add_test(NAME simulate.raft.twice COMMAND simulate raft --seeds 1-4 --seconds 30 --twice --jobs 2)
add_test(NAME simulate.raft.hostile COMMAND simulate raft-hostile ${hostile_range} --jobs 2)
add_test(NAME simulate.raft.corpus
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/corpus_test.sh $<TARGET_FILE:simulate> raft ${CMAKE_CURRENT_SOURCE_DIR}/corpus/raft.txt)
add_test(NAME simulate.raft.graphs COMMAND simulate raft-graphs ${graphs_range} --jobs 2)
# Full servers.
add_test(NAME simulate.node COMMAND simulate node ${node_range} --jobs 2)
# One replica's disk is damaged at random, and the replica must repair itself.
add_test(NAME simulate.node.damage COMMAND simulate node-damage ${damage_range} --jobs 2)
# Writes must continue with a full disk, during member removal and during shutdown.
add_test(NAME simulate.node.upkeep COMMAND simulate node-upkeep --jobs 2)
# Without faults, leases must expire on time as seen by their holders.
add_test(NAME simulate.node.calm COMMAND simulate node --seeds 1-2 --seconds 60 --set calm=1 --jobs 2)
add_test(NAME simulate.node.twice COMMAND simulate node --seeds 1-6 --seconds 30 --twice --jobs 2)
add_test(NAME simulate.node.corpus
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/corpus_test.sh $<TARGET_FILE:simulate> node ${CMAKE_CURRENT_SOURCE_DIR}/corpus/node.txt)
# Sessions, locks and elections with their clients.
add_test(NAME simulate.layers COMMAND simulate layers ${layers_range} --jobs 2)
# Variants of the layers suite that focus on one feature each.
add_test(NAME simulate.locks COMMAND simulate locks ${focus_range} --jobs 2)
add_test(NAME simulate.groups COMMAND simulate groups ${focus_range} --jobs 2)
add_test(NAME simulate.pools COMMAND simulate pools ${focus_range} --jobs 2)
add_test(NAME simulate.queues COMMAND simulate queues ${focus_range} --jobs 2)
add_test(NAME simulate.layers.calm COMMAND simulate layers --seeds 1-2 --seconds 60 --set calm=1 --jobs 2)
add_test(NAME simulate.layers.twice COMMAND simulate layers --seeds 1-4 --seconds 30 --twice --jobs 2)
add_test(NAME simulate.layers.corpus
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/corpus_test.sh $<TARGET_FILE:simulate> layers ${CMAKE_CURRENT_SOURCE_DIR}/corpus/layers.txt)
# Access control: the whole API against an oracle, while the rules change.
add_test(NAME simulate.access COMMAND simulate access ${access_range} --jobs 2)
add_test(NAME simulate.access.twice COMMAND simulate access --seeds 1-2 --seconds 15 --twice --jobs 2)
# A negative control: requiring a leader in graphs without a connected quorum must fail.
add_test(NAME simulate.raft.graphs.can_fail COMMAND simulate raft-graphs --seeds 1-8 --set demand-always=1)
# One seed that must fail, and be reported.
add_test(NAME simulate.canary COMMAND simulate canary --seeds 1-2 --seconds 10)
set_tests_properties(simulate.raft.graphs.can_fail simulate.canary PROPERTIES WILL_FAIL TRUE)
set_tests_properties(simulate.node simulate.node.damage simulate.node.upkeep simulate.node.calm simulate.node.twice simulate.node.corpus simulate.layers simulate.locks simulate.groups simulate.pools simulate.queues simulate.layers.calm simulate.layers.twice simulate.layers.corpus simulate.raft simulate.raft.twice simulate.raft.hostile simulate.raft.corpus simulate.raft.graphs
  simulate.access simulate.access.twice
  PROPERTIES TIMEOUT 900 PROCESSORS 2)

# A separate library, so that crash tests need not link the rest of the simulator.
conclave_library(conclave_trace_disk SOURCES trace_disk.cc DEPENDS conclave_base conclave_env)
