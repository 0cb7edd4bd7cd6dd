find_package(OpenSSL REQUIRED COMPONENTS Crypto)
find_package(nlohmann_json 3.11 REQUIRED)

conclave_library(conclave_api
  SOURCES gate/audit.cc auth/auth.cc auth/auth_change.cc gate/gate.cc call/logins.cc gate/needs.cc auth/rules_change_call.cc
    call/token_keys.cc gate/verified_tokens.cc call/call.cc call/call_accounting.cc
    gate/reserved.cc gate/connection_rights.cc call/context.cc call/jobs.cc admission/memory_pressure.cc call/replica_requests.cc call/role_tracker.cc common/status.cc
    call/stream_call.cc call/stream_pump.cc call/timers.cc
    cluster/alarm_keeper.cc admission/alarms.cc cluster/cluster.cc common/cluster_status.cc admission/growth.cc cluster/members.cc
    etcd/claims.cc etcd/election.cc etcd/kv.cc etcd/lease.cc
    cluster/server_calls.cc etcd/lock.cc etcd/maintenance.cc etcd/range.cc etcd/snapshot.cc etcd/snapshot_frame.cc etcd/watch.cc json/json.cc
    monitoring/claim_history.cc monitoring/diagnose.cc
    methods.cc monitoring/http.cc monitoring/claim_census.cc monitoring/metrics_text.cc admission/accounts.cc namespaces/description.cc
    admission/fair_writes.cc admission/limiter.cc native/inspection.cc service.cc
    monitoring/grpc_services.cc monitoring/chart_samples.cc namespaces/namespace_calls.cc native/groups.cc native/key_usage.cc
    native/session_adoptions.cc native/session_stream_calls.cc native/session_streams.cc native/sessions.cc native/sessions_host.cc
    native/group_feed.cc admission/classification.cc admission/move_guard.cc admission/grant_pause.cc json/batch.cc json/plain_json.cc
    cluster/upkeep_calls.cc
    timeline/timeline.cc timeline/timeline_call.cc
    call/sliced_call.cc etcd/measured_read.cc admission/credits.cc call/watch_heartbeat.cc admission/stack_trace_budget.cc
  DEPENDS conclave_timeline conclave_timeline_proto
    conclave_access conclave_base conclave_env conclave_json conclave_keyspace conclave_coordination conclave_diagnosis conclave_net conclave_node conclave_proto OpenSSL::Crypto)
target_link_libraries(conclave_api PRIVATE nlohmann_json::nlohmann_json)

conclave_library(conclave_api_checks SOURCES service_state_check.cc DEPENDS conclave_api conclave_coordination_checks conclave_timeline_checks)
set_target_properties(conclave_api_checks PROPERTIES EXCLUDE_FROM_ALL TRUE)

# As one batch, these two would need over 2 GB to compile.
conclave_test(api_test
  SOURCES call/overload_test.cc call/stall_test.cc admission/alarms_test.cc cluster/cluster_test.cc errors_test.cc etcd/kv_test.cc etcd/lease_test.cc
    etcd/lock_test.cc etcd/watch_test.cc json/json_test.cc monitoring/monitoring_test.cc
    auth/access_test.cc call/logins_test.cc native/groups_test.cc native/inspection_test.cc native/names_test.cc native/operators_test.cc native/pools_test.cc
    native/queues_test.cc native/session_events_test.cc native/session_streams_test.cc native/sessions_test.cc
    json/batch_test.cc json/plain_json_test.cc native/schedules_test.cc
    native/declarations_test.cc native/name_matrix_test.cc namespaces/team_sessions_test.cc
  DEPENDS conclave_api_checks)
conclave_test(teams_test
  SOURCES admission/admission_test.cc admission/turns_test.cc namespaces/greedy_test.cc namespaces/intruder_test.cc
    namespaces/limits_test.cc namespaces/move_calls_test.cc namespaces/move_steps_test.cc namespaces/namespace_calls_test.cc
    namespaces/neighbours_test.cc namespaces/ownership_test.cc namespaces/task_outputs_test.cc
    namespaces/families_test.cc namespaces/redirects_test.cc
  DEPENDS conclave_api
  # Greedy runs over gRPC, JSON and batches, in this order.
  LONG "Greedy.*/0:OneTeam.*" NIGHTLY "Greedy.*/1:Greedy.*/2")
