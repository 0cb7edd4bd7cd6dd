find_package(OpenSSL REQUIRED COMPONENTS Crypto)

conclave_library(conclave_api
  SOURCES monitoring/ages.cc cluster/alarm_keeper.cc cluster/alarms.cc auth/audit.cc auth/auth.cc auth/auth_change.cc call/call.cc monitoring/claim_history.cc etcd/claims.cc
    cluster/cluster.cc cluster/cluster_status.cc call/context.cc etcd/election.cc auth/gate.cc native/group_feed.cc native/group_list.cc native/groups.cc monitoring/grpc_services.cc
    native/hand_over.cc call/held_requests.cc monitoring/http.cc native/inspection.cc call/jobs.cc json.cc etcd/kv.cc etcd/lease.cc etcd/lock.cc auth/logins.cc
    monitoring/longest_wait.cc etcd/maintenance.cc cluster/members.cc methods.cc monitoring/metrics_text.cc auth/needs.cc native/pools.cc native/queues.cc
    call/replica_requests.cc auth/reserved.cc call/role_tracker.cc cluster/server_calls.cc service.cc native/session_adoptions.cc
    native/session_stream_calls.cc native/session_streams.cc native/sessions.cc native/sessions_host.cc etcd/snapshot.cc etcd/snapshot_frame.cc call/status.cc
    call/stream_call.cc call/stream_pump.cc call/timers.cc auth/token_keys.cc auth/verified_tokens.cc etcd/watch.cc
  DEPENDS conclave_access conclave_base conclave_env conclave_keyspace conclave_coordination conclave_net conclave_node conclave_proto OpenSSL::Crypto
  BATCHED APART native/group_feed.cc native/groups.cc native/hand_over.cc json.cc monitoring/metrics_text.cc native/pools.cc native/queues.cc cluster/server_calls.cc)

conclave_test(api_test
  SOURCES auth/access_test.cc cluster/alarms_test.cc cluster/cluster_test.cc errors_test.cc native/groups_test.cc native/inspection_test.cc json_test.cc
    etcd/kv_test.cc etcd/lease_test.cc etcd/lock_test.cc auth/logins_test.cc native/operators_test.cc native/pools_test.cc native/queues_test.cc
    native/session_events_test.cc native/session_streams_test.cc native/sessions_test.cc etcd/watch_test.cc
  DEPENDS conclave_api)
