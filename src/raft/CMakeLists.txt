conclave_library(conclave_raft
  SOURCES check.cc codec.cc describe.cc election.cc follower.cc identity_verifier.cc leadership_transfer.cc log.cc log_fetcher.cc
    membership_changer.cc
    peer_set.cc persistent_state.cc raft.cc read_index.cc replicator.cc snapshot_transfer.cc step.cc
  DEPENDS conclave_base)
conclave_library(conclave_raft_testing
  SOURCES testing/cluster.cc testing/durable.cc testing/history.cc testing/invariants.cc testing/progress.cc
  DEPENDS conclave_raft)
set_target_properties(conclave_raft_testing PROPERTIES EXCLUDE_FROM_ALL TRUE)
conclave_test(raft_test CPU_BOUND
  SOURCES boot_number_test.cc chaos_test.cc dissertation_test.cc hostile_test.cc log_test.cc raft_test.cc
    recovery_test.cc script_test.cc slowness_test.cc
  DEPENDS conclave_raft_testing)
if(TARGET raft_test)
  target_compile_definitions(raft_test PRIVATE CONCLAVE_RAFT_TESTDATA="${CMAKE_CURRENT_SOURCE_DIR}/testdata")
endif()
