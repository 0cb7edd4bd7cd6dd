find_package(OpenSSL REQUIRED COMPONENTS Crypto)

conclave_library(conclave_api
  SOURCES ages.cc alarm_keeper.cc alarms.cc audit.cc auth.cc auth_change.cc call.cc claim_history.cc claims.cc
    cluster.cc cluster_status.cc context.cc election.cc gate.cc group_feed.cc group_list.cc groups.cc grpc_services.cc
    hand_over.cc held_requests.cc http.cc inspection.cc jobs.cc json.cc kv.cc lease.cc lock.cc logins.cc
    longest_wait.cc maintenance.cc members.cc methods.cc metrics_text.cc needs.cc pools.cc queues.cc
    replica_requests.cc reserved.cc role_tracker.cc server_calls.cc service.cc session_adoptions.cc
    session_stream_calls.cc session_streams.cc sessions.cc sessions_host.cc snapshot.cc snapshot_frame.cc status.cc
    stream_call.cc stream_pump.cc timers.cc token_keys.cc verified_tokens.cc watch.cc
  DEPENDS conclave_access conclave_base conclave_env conclave_keyspace conclave_layers conclave_net conclave_node conclave_proto OpenSSL::Crypto
  BATCHED APART group_feed.cc groups.cc hand_over.cc json.cc metrics_text.cc pools.cc queues.cc server_calls.cc)

conclave_test(api_test
  SOURCES access_test.cc alarms_test.cc cluster_test.cc errors_test.cc groups_test.cc inspection_test.cc json_test.cc
    kv_test.cc lease_test.cc lock_test.cc logins_test.cc operators_test.cc pools_test.cc queues_test.cc
    session_events_test.cc session_streams_test.cc sessions_test.cc watch_test.cc
  DEPENDS conclave_api)
