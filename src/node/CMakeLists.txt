conclave_library(conclave_node
  SOURCES common/applied_state.cc applier.cc common/backlog.cc settings/cluster_settings.cc health/digest_comparison.cc health/digest_exchange.cc common/features.cc
          health/follower_lag.cc requests/forward_receiver.cc common/frame.cc settings/history_compactor.cc storage/snapshot_worker.cc storage/journal.cc health/lag_monitor.cc
          membership/leadership_policy.cc leases/lease_checkpoints.cc common/lease_clock.cc leases/lease_manager.cc membership/member_change_queue.cc membership/placement.cc
          membership/preferred_leader.cc common/member_status.cc common/raft_driver.cc requests/read_queue.cc replica.cc common/replica_context.cc common/snapshotter.cc storage/state_loader.cc storage/storage.cc
          requests/write_queue.cc common/write_window.cc leases/retire_sessions.cc leases/replaced_leases.cc
          membership/member_health.cc membership/membership_controller.cc membership/upkeep_record.cc health/wall_clocks.cc
          membership/permits.cc membership/removals.cc membership/quorum_rule.cc membership/restart_exchange.cc repair_evidence.cc common/disk_budget.cc storage/snapshot_worker_space.cc
  DEPENDS conclave_base conclave_env conclave_raft conclave_wal conclave_keyspace conclave_coordination)
conclave_test(node_test
  SOURCES common/backlog_test.cc settings/cluster_settings_test.cc health/digest_comparison_test.cc membership/leadership_policy_test.cc common/lease_clock_test.cc
    leases/lease_manager_test.cc membership/member_change_queue_test.cc membership/placement_test.cc requests/late_answers_test.cc requests/read_queue_test.cc replica_test.cc
    health/follower_lag_test.cc requests/sequence_map_test.cc storage/storage_test.cc requests/write_queue_test.cc leases/retire_sessions_test.cc
    membership/catch_up_progress_test.cc membership/upkeep_test.cc membership/quorum_rule_test.cc repair_evidence_test.cc common/disk_budget_test.cc storage/lost_files_test.cc applier_test.cc
  DEPENDS conclave_node conclave_raft_testing)
