find_package(spdlog REQUIRED)

file(GLOB console_files CONFIGURE_DEPENDS ../console/*.html ../console/*.css ../console/*.js ../console/*.svg)
set(console_source ${CMAKE_CURRENT_BINARY_DIR}/console_files.cc)
add_custom_command(OUTPUT ${console_source} DEPENDS ports/embed_console.cmake ${console_files} VERBATIM
  COMMAND ${CMAKE_COMMAND} "-DFILES=${console_files}" -D OUTPUT=${console_source} -P ${CMAKE_CURRENT_SOURCE_DIR}/ports/embed_console.cmake)

# It has no IO, so that the simulator can run it too.
conclave_library(conclave_formation
  SOURCES formation/admission.cc formation/advice.cc formation/bootstrap.cc formation/first_revision.cc formation/formation.cc formation/generation.cc
    formation/presence.cc formation/removal.cc formation/restore_agreement.cc
  DEPENDS conclave_base)

conclave_library(conclave_server
  SOURCES background_thread.cc cluster_formation.cc data/data_directory.cc data/formation_files.cc data/identity.cc data/local_storage.cc
    data/small_file.cc data/storage_threads.cc log/audit.cc log/state_change_logger.cc
    log/recent_log.cc memory/free_memory.cc memory/memory_budget.cc memory/memory_limit.cc memory/memory_monitor.cc
    monitoring/certificates.cc monitoring/cluster_view.cc monitoring/connection_limit_monitor.cc monitoring/findings.cc
    monitoring/process.cc monitoring/reported_status.cc
    data/slow_write_monitor.cc monitoring/status_exchange.cc monitoring/zones.cc peers/address_frames.cc peers/peer_directory.cc
    peers/peer_network.cc peers/round_trips.cc peers/unreachable_peers.cc plan.cc ports/admin_socket.cc
    ports/client_ports.cc ports/client_urls.cc ports/cluster_guard.cc ports/console.cc ports/descriptors.cc ports/open_ports.cc
    ports/startup_calls.cc preflight.cc recovery/empty_cluster.cc data/prepared_state.cc
    recovery/rebuild_cluster.cc recovery/recover.cc recovery/restore.cc recovery/snapshot_file.cc server.cc service_manager.cc
    backup/backup_directory.cc backup/backup_scheduler.cc backup/backup_thread.cc data/catch_up_mark.cc
    recovery/saved_keys.cc monitoring/upkeep_view.cc ports/certificate_watcher.cc data/timeline_storage.cc recovery/restored_join.cc
    backup/backup_place.cc recovery/old_directory.cc monitoring/directory_findings.cc data/upgrade_check.cc
    ${console_source} build.cc log/log.cc
  DEPENDS conclave_api conclave_formation conclave_net conclave_node conclave_env conclave_proto
  APART build.cc)
target_link_libraries(conclave_server PRIVATE conclave_json spdlog::spdlog)
set(commit_header ${CMAKE_CURRENT_BINARY_DIR}/gen/server/commit.h)
add_custom_target(conclave_commit BYPRODUCTS ${commit_header} VERBATIM
  COMMAND ${CMAKE_COMMAND} -D SOURCE=${CMAKE_SOURCE_DIR} -D HEADER=${commit_header} -P ${CMAKE_SOURCE_DIR}/cmake/commit.cmake)
add_dependencies(conclave_server conclave_commit)
set_source_files_properties(build.cc PROPERTIES
  INCLUDE_DIRECTORIES ${CMAKE_CURRENT_BINARY_DIR}/gen COMPILE_DEFINITIONS CONCLAVE_VERSION="${PROJECT_VERSION}")
set_property(SOURCE build.cc APPEND PROPERTY COMPILE_DEFINITIONS CONCLAVE_QUICK=$<BOOL:${CONCLAVE_QUICK}>)

conclave_test(formation_test
  SOURCES formation/admission_test.cc formation/bootstrap_test.cc formation/first_revision_test.cc formation/generation_test.cc formation/presence_test.cc
    formation/removal_test.cc formation/restore_agreement_test.cc formation/founding_test.cc
  DEPENDS conclave_formation)
conclave_test(server_test
  SOURCES background_thread_test.cc data/data_directory_test.cc data/formation_files_test.cc data/identity_test.cc log/audit_test.cc
    log/log_test.cc memory/memory_test.cc monitoring/findings_test.cc monitoring/process_test.cc monitoring/status_exchange_test.cc
    data/storage_threads_test.cc monitoring/connection_limit_monitor_test.cc peers/address_frames_test.cc peers/round_trips_test.cc
    peers/unreachable_peers_test.cc plan_test.cc ports/client_urls_test.cc ports/descriptors_test.cc recovery/restore_test.cc
    data/slow_write_monitor_test.cc recovery/recover_test.cc monitoring/loop_load_test.cc
  DEPENDS conclave_server)
conclave_test(storage_table_test SOURCES monitoring/storage_table_test.cc DEPENDS conclave_server conclave_raft_testing)
