# The helpers of the commands are a separate library, so that they can be tested.
conclave_library(conclave_cli
  SOURCES calls/endpoints.cc calls/watch_feed.cc calls/with_client.cc framework/closest_match.cc framework/common.cc
    framework/config.cc framework/confirmation.cc framework/durations.cc process/keeper.cc process/output_tap.cc
    framework/event_waiter.cc framework/failure.cc framework/files.cc framework/password.cc help/help_texts.cc output/json.cc
    output/table.cc process/guardian.cc process/process_table.cc process/supervisor.cc
    framework/command_line.cc framework/segment_flag.cc framework/argument_check.cc process/leftovers.cc
  DEPENDS conclave_base conclave_client conclave_env conclave_json conclave_net conclave_proto conclave_text CLI11::CLI11 Threads::Threads
  LIGHTLY_OPTIMISED)
# The load generator is fully optimised, because its speed is part of what it measures.
conclave_library(conclave_load_generator
  SOURCES bench/bench.cc bench/bench_loads.cc bench/bench_queue.cc bench/bench_sessions.cc bench/histogram.cc
  DEPENDS conclave_cli conclave_server)
conclave_test(cli_test
  SOURCES bench/histogram_test.cc cli_test.cc framework/config_test.cc process/process_test.cc
  DEPENDS conclave_load_generator)
if(CONCLAVE_TESTS)
  # Runs the tests in a terminal, which the child command must take and give back.
  add_test(NAME cli_test.in_a_terminal
    COMMAND script --quiet --return --command "$<TARGET_FILE:cli_test> --gtest_filter=Commands*:Guardians*" /dev/null)
  set_tests_properties(cli_test.in_a_terminal PROPERTIES TIMEOUT 60)
endif()
find_package(ZLIB REQUIRED)
conclave_library(conclave_commands
  SOURCES calls/cluster_queries.cc coordinate/list_commands.cc coordinate/lock.cc coordinate/once_per.cc coordinate/queue.cc
    coordinate/value_passing.cc coordinate/worker.cc dev/dev_control.cc help/help.cc operate/inspect.cc
    coordinate/queue_status.cc dev/dev_cluster.cc help/completion.cc help/manual.cc import/import_changes.cc import/import_connection.cc
    import/import_leases.cc namespace/move_checks.cc operate/start.cc output/listing_format.cc
    coordinate/claim_command.cc coordinate/key_reader.cc coordinate/pool_serve.cc coordinate/queue_admin.cc coordinate/pass_progress.cc coordinate/queue_take.cc
    coordinate/queue_families.cc coordinate/queue_result.cc
    coordinate/queue_work.cc import/import.cc kv/kv_txn.cc namespace/namespace.cc operate/member.cc
    coordinate/group.cc coordinate/group_join.cc coordinate/pool.cc dev/dev.cc dev/dev_faults.cc import/import_comparison.cc
    import/import_writer.cc kv/kv_usage.cc namespace/move.cc operate/debug.cc
    coordinate/operator_commands.cc kv/kv.cc namespace/other_access.cc
    namespace/report.cc namespace/survey.cc operate/access.cc operate/cert.cc operate/snapshot.cc
    operate/archive.cc operate/diagnosis.cc operate/doctor.cc operate/etcd_flags.cc operate/init.cc operate/recover.cc
    operate/setting.cc operate/top.cc output/screen.cc
    operate/status.cc operate/backup_ages.cc operate/snapshot_output.cc operate/snapshot_sources.cc
    restore/restore.cc restore/restore_calls.cc restore/restore_plan.cc restore/restore_progress.cc
    restore/restore_queue.cc restore/restore_report.cc
    operate/may_stop.cc operate/zone_rules.cc operate/schedule_warnings.cc calls/retrying_caller.cc
    coordinate/schedule.cc coordinate/schedule_report.cc
    history/history.cc history/history_output.cc history/local_zone.cc history/typed_times.cc
    coordinate/background_work.cc
  DEPENDS conclave_calendar conclave_cli conclave_diagnosis conclave_mover conclave_server conclave_timeline_proto conclave_wal ZLIB::ZLIB
  LIGHTLY_OPTIMISED
  PRIVATE_NAMES Arguments kRetryDelay print_table)
find_package(absl REQUIRED)
target_link_libraries(conclave_commands PRIVATE absl::strings absl::time)
conclave_test(typed_times_test SOURCES history/typed_times_test.cc DEPENDS conclave_commands)
conclave_binary(conclave SOURCES main.cc DEPENDS conclave_commands conclave_load_generator conclave_allocator)
conclave_link_optimised_first(conclave conclave)
add_test(NAME conclave.inspect
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/operate/inspect_test.sh $<TARGET_FILE:conclave> ${CMAKE_SOURCE_DIR}/tests/formats/compat/golden/1/log
          ${CMAKE_CURRENT_BINARY_DIR}/inspect_test)
add_test(NAME conclave.usage
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/usage_test.sh $<TARGET_FILE:conclave>)
set_tests_properties(conclave.usage PROPERTIES TIMEOUT 300)
