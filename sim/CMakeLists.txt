execute_process(COMMAND git rev-parse --short HEAD WORKING_DIRECTORY ${CMAKE_SOURCE_DIR}
  OUTPUT_VARIABLE CONCLAVE_COMMIT OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
if(NOT CONCLAVE_COMMIT)
  set(CONCLAVE_COMMIT "unknown")
endif()

conclave_library(conclave_sim
  SOURCES disk/disk.cc disk/fault_overlay.cc disk/inode.cc run/decisions.cc run/runner.cc run/shrink.cc run/swarm.cc world/clock.cc
    world/faults.cc world/nemesis.cc
    world/network.cc world/partitions.cc world/scheduler.cc world/world.cc world/world_suite.cc
    run/range.cc
  DEPENDS conclave_base conclave_env
  APART run/range.cc)
set_source_files_properties(run/range.cc PROPERTIES COMPILE_DEFINITIONS CONCLAVE_COMMIT="${CONCLAVE_COMMIT}")

# The raft suites: Raft alone, with its clients and checkers.
conclave_library(conclave_sim_raft
  SOURCES raft/hostile.cc raft/log_sector.cc raft/membership_changes.cc raft/minimal_log.cc raft/raft_cluster.cc raft/raft_graphs_suite.cc
    raft/raft_history.cc raft/raft_knobs.cc raft/raft_server.cc raft/register_machine.cc
    raft/raft_check.cc raft/raft_suite.cc raft/snapshot_store.cc
  DEPENDS conclave_sim conclave_raft_testing)

# Both kinds of simulated cluster use this check.
conclave_library(conclave_sim_queues SOURCES queues/attempts_check.cc DEPENDS conclave_api conclave_coordination)

# The suites that run full servers, from api::Service down.
conclave_library(conclave_sim_node
  SOURCES access/access_check.cc access/access_calls.cc access/access_operator.cc access/access_requests.cc access/access_rules.cc
    access/access_suite.cc coordination/checks/blame_check.cc coordination/checks/candidate_check.cc coordination/checks/group_check.cc
    coordination/checks/layers_check.cc
    access/access_clients.cc access/access_redirects.cc
    coordination/checks/claim_history.cc coordination/checks/attachment_check.cc coordination/checks/ending_check.cc
    coordination/checks/enqueue_check.cc
    coordination/checks/idle_check.cc
    coordination/checks/leader_check.cc coordination/checks/operator_check.cc coordination/checks/pool_check.cc
    coordination/checks/pool_delay_check.cc coordination/checks/queue_check.cc coordination/checks/queue_history.cc
    coordination/checks/queue_limits_check.cc coordination/checks/service_time.cc coordination/checks/task_delay_check.cc
    coordination/group_watcher.cc coordination/late_copies.cc coordination/layers_suite.cc coordination/pool_operator.cc coordination/pool_worker.cc
    coordination/queue_operator.cc coordination/session_process.cc node/node_suite.cc
    coordination/queue_worker.cc coordination/session_clients.cc coordination/session_link.cc coordination/session_operator.cc
    namespaces/limits_check.cc namespaces/recount.cc namespaces/suite.cc namespaces/teams.cc node/lock_check.cc node/lock_clients.cc
    coordination/session_owner.cc node/lease_lateness.cc node/node_check.cc node/node_cluster.cc node/node_server.cc
    node/service_host.cc node/space_suite.cc node/stale_suite.cc node/starts_suite.cc node/upkeep_suite.cc spares/check.cc spares/operator.cc spares/suite.cc quorum/suite.cc
    quorum/tolerance_suite.cc
    schedules/check.cc schedules/runs_check.cc schedules/suite.cc schedules/worker.cc timeline/check.cc timeline/reader.cc
    timeline/suite.cc all/meetings.cc all/suite.cc
  DEPENDS conclave_sim_queues conclave_sim_raft conclave_api_checks conclave_node conclave_coordination conclave_session_core conclave_proto)

# Suites on those servers that bring their own clients.
conclave_library(conclave_sim_scenarios
  SOURCES names/holders.cc names/suite.cc names/team.cc slow/suite.cc
  DEPENDS conclave_sim_node)

# Which cluster a directory belongs to, under an operator who makes mistakes.
conclave_library(conclave_sim_formation
  SOURCES formation/check.cc formation/operator.cc formation/process.cc formation/suite.cc formation/volumes_suite.cc formation/world.cc
    formation/members_suite.cc formation/scenario.cc
  DEPENDS conclave_formation conclave_node conclave_raft_testing conclave_sim)

# Whole clusters in fixed steps, under running clients: restores, recoveries, promotions, the moves of a namespace, and bad workers.
conclave_library(conclave_sim_regions
  SOURCES move/caller.cc move/check.cc move/client.cc move/mover_process.cc move/suite.cc recovery/check.cc recovery/client.cc recovery/suite.cc
    families/check.cc families/client.cc families/suite.cc families/workload.cc
    region/administrator.cc region/idle_worker_check.cc region/region.cc region/session_link.cc
    workers/deploy_scenarios.cc workers/fleet.cc workers/pool_scenarios.cc workers/queue_scenarios.cc workers/suite.cc workers/worker.cc
  DEPENDS conclave_api_checks conclave_mover conclave_node conclave_raft_testing conclave_session_core conclave_sim conclave_sim_queues)

find_package(nlohmann_json 3.11 REQUIRED)
# What the C++ session core does, as conformance vectors.
conclave_library(conclave_sim_vectors
  SOURCES vectors/player.cc vectors/recorder.cc vectors/suite.cc
  DEPENDS conclave_sim_node nlohmann_json::nlohmann_json)

conclave_binary(simulate SOURCES simulate.cc
  DEPENDS conclave_sim_formation conclave_sim_raft conclave_sim_node conclave_sim_regions conclave_sim_scenarios
    conclave_sim_vectors CLI11::CLI11)

conclave_test(sim_test
  SOURCES disk/disk_test.cc run/decisions_test.cc run/range_test.cc run/swarm_test.cc world/clock_test.cc world/network_test.cc
    world/partitions_test.cc world/scheduler_test.cc world/world_test.cc
  DEPENDS conclave_sim)

conclave_test(sim_raft_test
  SOURCES raft/minimal_log_test.cc raft/raft_check_test.cc
  DEPENDS conclave_sim_raft)

conclave_test(sim_node_test
  SOURCES coordination/checks/candidate_check_test.cc coordination/checks/layers_check_test.cc coordination/checks/leader_check_test.cc
    coordination/checks/operator_check_test.cc coordination/checks/service_time_test.cc node/lease_lateness_test.cc
    node/lock_check_test.cc
    coordination/checks/claim_history_test.cc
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
  set(starts_range --seeds 9-16 --seconds 60)
  set(quorum_range --seeds 1-10)
  set(spares_range --seeds 4-10 --seconds 180)
  set(timeline_range --seeds 9-13 --seconds 60)
  set(schedules_range --seeds 9-20 --seconds 120)
  set(formation_range --seeds 11-40 --seconds 120)
  set(recovery_range --seeds 5-14 --seconds 120)
  set(move_range --seeds 5-10 --seconds 120)
  set(families_range --seeds 5-10 --seconds 60)
  set(workers_range --seeds 1-13)
  set(deploys_range --seeds 1-10)
  set(all_range --seeds 2-9 --seconds 15)
else()
  set(raft_range --seeds 41-120 --seconds 60 --coverage)
  set(node_range --seeds 1-100 --seconds 60 --coverage)
  set(damage_range --seeds 1-60 --seconds 30)
  set(layers_range --seeds 1-120 --seconds 60 --coverage)
  set(focus_range --seeds 1-20 --seconds 60)
  set(hostile_range --seeds 1-60 --seconds 30)
  set(access_range --seeds 1-20 --seconds 20 --coverage)
  set(graphs_range)
  set(starts_range --seeds 1-200 --seconds 60 --coverage)
  set(quorum_range --seeds 1-500 --coverage)
  set(spares_range --seeds 1-150 --seconds 180 --coverage)
  set(timeline_range --seeds 1-100 --seconds 60)
  set(schedules_range --seeds 1-200 --seconds 120 --coverage)
  set(formation_range --seeds 1-300 --seconds 120 --coverage)
  set(recovery_range --seeds 1-100 --seconds 120 --coverage)
  set(move_range --seeds 1-200 --seconds 120 --coverage)
  set(families_range --seeds 1-200 --seconds 120 --coverage)
  set(workers_range --seeds 1-400 --coverage)
  set(deploys_range --seeds 1-200 --coverage)
  set(all_range --seeds 1-300 --seconds 30 --coverage)
endif()

# simulation(NAME ARGUMENT ...): a test that runs `simulate`. One runs at a time, from the start on, beside the tests of real
# servers, which mostly wait.
function(simulation name)
  add_test(NAME simulate.${name} COMMAND simulate ${ARGN} --jobs 2)
  set_tests_properties(simulate.${name} PROPERTIES TIMEOUT 1800 RESOURCE_LOCK simulation COST 1000)
endfunction()

# simulated_range(NAME SUITE SHORT LONG): a few seeds for `./test`, and the full range for the nightly tier.
function(simulated_range name suite short long)
  simulation(${name}.short ${suite} ${short})
  simulation(${name} ${suite} ${long})
  conclave_nightly_tests(simulate.${name})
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
# Files are absent or unreadable for one boot, on any number of servers.
simulated_range(node.starts node-starts "--seeds;1-8;--seconds;40" "${starts_range}")
simulation(node.starts.twice node-starts --seeds 1-2 --seconds 20 --twice)
# Stalled turns, writes that time out, failed syncs and hung logs.
simulated_range(node.stale node-stale "${few_seeds}" "${starts_range}")
simulation(node.stale.twice node-stale --seeds 1-2 --seconds 20 --twice)
# Disks or links stay slow to the end.
simulated_range(slow slow "--seeds;1-9" "${quorum_range}")
simulation(slow.twice slow --seeds 1-3 --twice)
simulation(slow.write_behind_a_campaigning_successor slow --seed 337)
# Writes must continue with a full disk, during member removal and during shutdown.
simulated_range(node.space node-space "--seeds;1-8" "--seeds;1-100")
simulated_range(node.upkeep node-upkeep "--seeds;1-6" "--seeds;1-30")
simulation(node.upkeep.catch_up node-upkeep --seed 1000161)
# Spares replace dead voters, while scripts reboot all machines with permits.
simulated_range(spares spares "--seeds;1-3;--seconds;90" "${spares_range}")
simulation(spares.swap_in_a_snapshot spares --seed 1000429 --seconds 120)
simulation(spares.twice spares --seeds 1-1 --seconds 30 --twice)
simulated_range(quorum quorum "--seeds;1-20" "${quorum_range}")
simulation(quorum.twice quorum --seeds 1-2 --twice)
simulated_range(tolerance tolerance "--seeds;1-40" "${quorum_range}")
# Without faults, leases must expire on time as seen by their holders.
simulation(node.calm node --seeds 1-2 --seconds 60 --set calm=1)
simulation(node.twice node --seeds 1-6 --seconds 30 --twice)
# Sessions, locks and elections with their clients.
simulated_range(layers layers "${few_seeds}" "${layers_range}")
# Variants of the layers suite that focus on one feature each.
foreach(suite locks groups pools queues)
  simulated_range(${suite} ${suite} "${few_seeds}" "${focus_range}")
endforeach()
simulation(locks.stall_and_reload locks --seed 1000210 --seconds 120)
simulation(locks.transfer_in_doubt locks --seed 1000903 --seconds 120)
simulation(pools.restart_during_a_delay pools --seed 5 --seconds 60)
simulation(queues.rate_and_reloads queues --seed 1000066 --seconds 120)
simulation(queues.postponed_under_a_reused_name queues --seed 13 --seconds 60)
simulation(queues.withdrawn_campaign queues --seed 14 --seconds 30)
simulation(layers.calm layers --seeds 1-2 --seconds 60 --set calm=1)
simulation(layers.twice layers --seeds 1-4 --seconds 30 --twice)
# Nested names, and breaks of holders that do not listen.
simulated_range(names names "--seeds;1-6;--seconds;30" "${starts_range}")
simulation(names.twice names --seeds 1-2 --seconds 15 --twice)
# The timeline against what the clients saw: under faults, without any, and through a rolling restart.
simulated_range(timeline timeline "--seeds;1-8;--seconds;20" "${timeline_range}")
simulation(timeline.calm timeline --seeds 1-2 --seconds 20 --set calm=1)
simulation(timeline.rolling timeline --seeds 1-2 --seconds 30 --set rolling=1)
simulation(timeline.end_on_another_page timeline --seed 32 --seconds 30)
simulation(timeline.twice timeline --seeds 1-2 --seconds 15 --twice)
# Access control: the whole API against an oracle, while the rules change.
simulated_range(access access "--seeds;1-2;--seconds;15" "${access_range}")
simulation(access.twice access --seeds 1-2 --seconds 15 --twice)
# Teams that run into their limits and flood the servers.
simulated_range(namespaces namespaces "--seeds;1-3;--seconds;15" "${access_range}")
simulation(namespaces.restart namespaces --seed 130 --seconds 15)
simulation(namespaces.twice namespaces --seeds 1-2 --seconds 15 --twice)
# Schedules, while the wall clocks jump.
simulated_range(schedules schedules "--seeds;1-8;--seconds;60" "${schedules_range}")
simulation(schedules.twice schedules --seeds 1-2 --seconds 30 --twice)
# Random subsets of all those workloads at once.
simulated_range(all all "--seeds;2-9;--seconds;15" "${all_range}")
simulation(all.twice all --seeds 2-3 --seconds 15 --twice)
# Founding, wiping and restoring, by an operator who makes mistakes.
simulated_range(formation formation "--seeds;1-10;--seconds;120" "${formation_range}")
simulation(formation.interrupted_readmission formation --seed 1000722 --seconds 120)
simulation(formation.old_disk_after_init formation --seed 1001776 --seconds 120)
simulation(formation.restored_learners formation --seed 1010205 --seconds 120)
simulation(formation.restore_before_first_election formation --seed 1016013 --seconds 120)
simulation(formation.leader_not_in_the_list formation --seed 1020206 --seconds 120)
simulation(formation.twice formation --seeds 1-2 --seconds 120 --twice)
# Volumes that are not mounted or not readable for a while, and members that are removed and added again.
simulated_range(volumes volumes "--seeds;1-10;--seconds;120" "${formation_range}")
simulation(volumes.twice volumes --seeds 1-2 --seconds 120 --twice)
# Images of removed servers, a repeated init, lost disks with wrong clocks, and a restore with a closed port.
simulated_range(members members "--seeds;1-16;--seconds;60" "${formation_range}")
simulation(members.twice members --seeds 1-4 --seconds 30 --twice)
simulated_range(recovery recovery "--seeds;1-4;--seconds;60" "${recovery_range}")
simulation(recovery.twice recovery --seeds 1-2 --seconds 30 --twice)
simulated_range(move move "--seeds;1-4;--seconds;60" "${move_range}")
simulation(move.failure_before_an_abort move --seed 32 --seconds 120)
simulation(move.twice move --seeds 1-2 --seconds 30 --twice)
simulated_range(families families "--seeds;1-4;--seconds;60" "${families_range}")
simulation(families.report_after_own_deletion families --seed 17 --seconds 60)
simulation(families.twice families --seeds 1-2 --seconds 20 --twice)
# Workers that are broken, flapping, or slow to stop.
simulated_range(workers workers "--seeds;1-20" "${workers_range}")
simulation(workers.probe_of_a_successor workers --seed 150)
simulation(workers.twice workers --seeds 1-2 --twice)
simulated_range(deploys deploys "--seeds;1-10" "${deploys_range}")
# tests/libraries/cpp_and_python replays what this suite writes.
simulation(vectors.twice vectors --seeds 1-2 --seconds 10 --twice)

conclave_nightly_tests(simulate.layers.calm)

# The seeds that once found a bug.
foreach(suite raft node layers timeline all)
  add_test(NAME simulate.${suite}.corpus COMMAND
    ${CMAKE_CURRENT_SOURCE_DIR}/corpus_test.sh $<TARGET_FILE:simulate> ${suite} ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${suite}.txt)
  set_tests_properties(simulate.${suite}.corpus PROPERTIES TIMEOUT 1800 COST 50)
endforeach()
conclave_long_tests(simulate.raft.corpus)
conclave_nightly_tests(simulate.timeline.corpus simulate.node.corpus simulate.layers.corpus simulate.all.corpus)

# Negative controls. Each demands the exit code of its violation (sim/run/runner.h), so that a usage error cannot pass.
function(failing_simulation name exit_code)
  add_test(NAME simulate.${name} COMMAND sh -c "\"$@\"; test $? -eq ${exit_code}" sh $<TARGET_FILE:simulate> ${ARGN})
endfunction()
# Graphs without a connected quorum cannot have a leader, which violates liveness.
failing_simulation(raft.graphs.can_fail 3 raft-graphs --seeds 1-8 --set demand-always=1)
# A release that is forced after a timer makes two holders.
failing_simulation(names.can_fail 2 names --seeds 1-4 --seconds 30 --set force-release=1)
# The canary has a bug that violates safety.
failing_simulation(canary 2 canary --seeds 1-2 --seconds 10)

# A separate library, so that crash tests need not link the rest of the simulator.
conclave_library(conclave_trace_disk SOURCES disk/trace_disk.cc DEPENDS conclave_base conclave_env)
