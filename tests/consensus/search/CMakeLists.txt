conclave_binary(raft_search
  SOURCES explorer.cc main.cc rollback.cc run.cc shrink.cc views.cc
  APART main.cc
  DEPENDS conclave_raft_testing conclave_allocator CLI11::CLI11)
add_test(NAME search.raft COMMAND raft_search --seed 1 --runs 12000)
set_tests_properties(search.raft PROPERTIES TIMEOUT 900)
conclave_long_tests(search.raft PROGRAMS raft_search)
