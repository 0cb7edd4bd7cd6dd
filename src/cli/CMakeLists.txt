# The helpers of the commands are a separate library, so that they can be tested.
conclave_library(conclave_cli
  SOURCES framework/closest_match.cc framework/command_line.cc framework/common.cc framework/config.cc framework/confirmation.cc framework/durations.cc calls/endpoints.cc framework/event_waiter.cc framework/failure.cc
          framework/files.cc help/help_texts.cc bench/histogram.cc output/json.cc framework/password.cc calls/prefix.cc process/guardian.cc process/keeper.cc
          process/process_table.cc process/supervisor.cc output/table.cc calls/watch_feed.cc calls/with_client.cc
  DEPENDS conclave_base conclave_client conclave_env conclave_json conclave_net conclave_proto conclave_text CLI11::CLI11 Threads::Threads)
conclave_test(cli_test
  SOURCES cli_test.cc framework/config_test.cc bench/histogram_test.cc process/process_test.cc
  DEPENDS conclave_cli)
if(CONCLAVE_TESTS)
  # Runs the tests in a terminal, which the child command must take and give back.
  add_test(NAME cli_test.in_a_terminal
    COMMAND script --quiet --return --command "$<TARGET_FILE:cli_test> --gtest_filter=Commands*:Guardians*" /dev/null)
  set_tests_properties(cli_test.in_a_terminal PROPERTIES TIMEOUT 60)
endif()
find_package(ZLIB REQUIRED)
conclave_binary(conclave
  SOURCES operate/access.cc operate/archive.cc bench/bench.cc bench/bench_loads.cc bench/bench_queue.cc bench/bench_sessions.cc operate/cert.cc coordinate/claim_command.cc
          calls/cluster_queries.cc help/completion.cc operate/debug.cc dev/dev.cc dev/dev_cluster.cc
          dev/dev_control.cc dev/dev_faults.cc operate/diagnosis.cc operate/doctor.cc operate/etcd_flags.cc coordinate/group.cc coordinate/group_join.cc help/help.cc import/import.cc
          import/import_changes.cc import/import_comparison.cc import/import_connection.cc import/import_leases.cc import/import_writer.cc operate/init.cc
          operate/inspect.cc coordinate/key_reader.cc kv/kv.cc kv/kv_txn.cc coordinate/list_commands.cc output/listing_format.cc coordinate/lock.cc coordinate/once_per.cc main.cc help/manual.cc
          operate/member.cc coordinate/operator_commands.cc coordinate/pool.cc coordinate/pool_serve.cc coordinate/queue.cc coordinate/queue_admin.cc coordinate/queue_status.cc
          coordinate/queue_take.cc coordinate/queue_work.cc operate/recover.cc output/screen.cc
          kv/kv_usage.cc namespace/move.cc namespace/move_copy.cc namespace/move_holders.cc namespace/move_marker.cc
          namespace/namespace.cc namespace/other_access.cc namespace/report.cc namespace/survey.cc
          operate/setting.cc operate/snapshot.cc operate/start.cc operate/status.cc operate/top.cc coordinate/value_passing.cc coordinate/worker.cc
  DEPENDS conclave_cli conclave_diagnosis conclave_server conclave_wal conclave_allocator ZLIB::ZLIB)
add_test(NAME conclave.inspect
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/operate/inspect_test.sh $<TARGET_FILE:conclave> ${CMAKE_SOURCE_DIR}/tests/compat/golden/1/log
          ${CMAKE_CURRENT_BINARY_DIR}/inspect_test)
add_test(NAME conclave.usage
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/usage_test.sh $<TARGET_FILE:conclave>)
set_tests_properties(conclave.usage PROPERTIES TIMEOUT 300)
