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
  BATCHED APART lock_clients.cc queue_worker.cc session_call.cc)

# Which cluster a directory belongs to, under an operator who makes mistakes.
conclave_library(conclave_sim_formation
  SOURCES formation/check.cc formation/operator.cc formation/process.cc formation/suite.cc formation/world.cc
  DEPENDS conclave_formation conclave_raft_testing conclave_sim)

conclave_binary(simulate SOURCES simulate.cc DEPENDS conclave_sim_formation conclave_sim_raft conclave_sim_node CLI11::CLI11)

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
  set(raft_range --seeds 41-120 --seconds 60 --coverage)
  set(node_range --seeds 1-100 --seconds 60 --coverage)
  set(damage_range --seeds 1-60 --seconds 30)
  set(layers_range --seeds 1-60 --seconds 60 --coverage)
  set(focus_range --seeds 1-20 --seconds 60)
  set(hostile_range --seeds 1-60 --seconds 30)
  set(access_range --seeds 1-20 --seconds 20 --coverage)
  set(graphs_range)
endif()

# simulation(NAME ARGUMENT ...): a test that runs `simulate`. A simulation has no deadline, so it yields the processor to
# the tests of real servers beside it. One runs at a time, from the start on, and uses the time in which those wait.
function(simulation name)
  add_test(NAME simulate.${name} COMMAND nice -n 19 $<TARGET_FILE:simulate> ${ARGN} --jobs 2)
  set_tests_properties(simulate.${name} PROPERTIES TIMEOUT 1800 RESOURCE_LOCK simulation COST 1000)
endfunction()

# simulated_range(NAME SUITE SHORT LONG): a few seeds for `./test`, and the full range for `./test --all`.
function(simulated_range name suite short long)
  simulation(${name}.short ${suite} ${short})
  simulation(${name} ${suite} ${long})
  conclave_long_tests(simulate.${name})
endfunction()

set(few_seeds --seeds 1-4 --seconds 20)
# Raft alone: a range of seeds, a determinism check and every connectivity graph.
simulated_range(raft raft "${few_seeds}" "${raft_range}")
simulation(raft.twice raft --seeds 1-4 --seconds 30 --twice)
simulated_range(raft.hostile raft-hostile "${few_seeds}" "${hostile_range}")
simulated_range(raft.graphs raft-graphs "--seeds;1-100" "${graphs_range}")
# Full servers.
simulated_range(node node "${few_seeds}" "${node_range}")
# One replica's disk is damaged at random, and the replica must repair itself.
simulated_range(node.damage node-damage "${few_seeds}" "${damage_range}")
# Writes must continue with a full disk, during member removal and during shutdown.
simulation(node.upkeep node-upkeep)
# Without faults, leases must expire on time as seen by their holders.
simulation(node.calm node --seeds 1-2 --seconds 60 --set calm=1)
simulation(node.twice node --seeds 1-6 --seconds 30 --twice)
# Sessions, locks and elections with their clients.
simulated_range(layers layers "${few_seeds}" "${layers_range}")
# Variants of the layers suite that focus on one feature each.
foreach(suite locks groups pools queues)
  simulated_range(${suite} ${suite} "${few_seeds}" "${focus_range}")
endforeach()
simulation(layers.calm layers --seeds 1-2 --seconds 60 --set calm=1)
simulation(layers.twice layers --seeds 1-4 --seconds 30 --twice)
# Access control: the whole API against an oracle, while the rules change.
simulated_range(access access "--seeds;1-2;--seconds;15" "${access_range}")
simulation(access.twice access --seeds 1-2 --seconds 15 --twice)
# Founding, wiping and restoring, by an operator who makes mistakes.
simulated_range(formation formation "--seeds;1-10;--seconds;120" "--seeds;1-300;--seconds;120;--coverage")
simulation(formation.twice formation --seeds 1-2 --seconds 120 --twice)

# The seeds that once found a bug.
foreach(suite raft node layers)
  add_test(NAME simulate.${suite}.corpus COMMAND nice -n 19
    ${CMAKE_CURRENT_SOURCE_DIR}/corpus_test.sh $<TARGET_FILE:simulate> ${suite} ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${suite}.txt)
  set_tests_properties(simulate.${suite}.corpus PROPERTIES TIMEOUT 1800 COST 50)
endforeach()

# Negative controls. Each demands the exit code of its violation (sim/runner.h), so that a usage error cannot pass.
function(failing_simulation name exit_code)
  add_test(NAME simulate.${name} COMMAND sh -c "\"$@\"; test $? -eq ${exit_code}" sh $<TARGET_FILE:simulate> ${ARGN})
endfunction()
# Graphs without a connected quorum cannot have a leader, which violates liveness.
failing_simulation(raft.graphs.can_fail 3 raft-graphs --seeds 1-8 --set demand-always=1)
# The canary has a bug that violates safety.
failing_simulation(canary 2 canary --seeds 1-2 --seconds 10)

# A separate library, so that crash tests need not link the rest of the simulator.
conclave_library(conclave_trace_disk SOURCES trace_disk.cc DEPENDS conclave_base conclave_env)
