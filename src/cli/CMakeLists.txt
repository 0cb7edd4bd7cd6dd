# The helpers of the commands are a separate library, so that they can be tested.
conclave_library(conclave_cli
  SOURCES closest_match.cc command_line.cc common.cc config.cc durations.cc endpoints.cc event_waiter.cc failure.cc
          files.cc help_texts.cc histogram.cc json.cc password.cc prefix.cc process/guardian.cc process/keeper.cc
          process/process_table.cc process/supervisor.cc table.cc watch_feed.cc with_client.cc
  DEPENDS conclave_base conclave_client conclave_env conclave_net conclave_proto CLI11::CLI11 Threads::Threads)
conclave_test(cli_test
  SOURCES cli_test.cc config_test.cc histogram_test.cc process/process_test.cc
  DEPENDS conclave_cli)
if(CONCLAVE_TESTS)
  # Runs the tests in a terminal, which the child command must take and give back.
  add_test(NAME cli_test.in_a_terminal
    COMMAND script --quiet --return --command "$<TARGET_FILE:cli_test> --gtest_filter=Commands*:Guardians*" /dev/null)
  set_tests_properties(cli_test.in_a_terminal PROPERTIES TIMEOUT 60)
endif()
find_package(ZLIB REQUIRED)
conclave_binary(conclave
  SOURCES access.cc archive.cc bench.cc bench_loads.cc bench_queue.cc bench_sessions.cc cert.cc claim_command.cc
          cluster_calls.cc cluster_queries.cc completion.cc debug.cc dev.cc dev_cluster.cc
          dev_control.cc dev_faults.cc diagnosis.cc doctor.cc group.cc group_join.cc help.cc http_get.cc import.cc
          import_changes.cc import_comparison.cc import_connection.cc import_leases.cc import_writer.cc init.cc
          inspect.cc key_reader.cc kv.cc kv_txn.cc list_commands.cc listing_format.cc lock.cc main.cc manual.cc
          member.cc operator_commands.cc pool.cc pool_serve.cc queue.cc queue_work.cc quoting.cc recover.cc screen.cc
          setting.cc snapshot.cc start.cc status.cc top.cc value_passing.cc worker.cc
  DEPENDS conclave_cli conclave_server conclave_wal conclave_allocator ZLIB::ZLIB)
add_test(NAME conclave.inspect
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/inspect_test.sh $<TARGET_FILE:conclave> ${CMAKE_SOURCE_DIR}/tests/compat/golden/1/log
          ${CMAKE_CURRENT_BINARY_DIR}/inspect_test)
add_test(NAME conclave.usage
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/usage_test.sh $<TARGET_FILE:conclave>)
set_tests_properties(conclave.usage PROPERTIES TIMEOUT 300)
