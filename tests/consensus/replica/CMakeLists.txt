conclave_library(conclave_node_crash SOURCES cluster.cc DEPENDS conclave_node conclave_proto conclave_sim_node conclave_trace_disk)
conclave_test(node_crash_test CPU_BOUND
  SOURCES crash_points_test.cc
  DEPENDS conclave_node_crash TIMEOUT 900 LONG "CrashPoints.Snapshot*:CrashPoints.Membership*")
conclave_test(node_membership_test SOURCES slow_follower_test.cc DEPENDS conclave_node_crash)
