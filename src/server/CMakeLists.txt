find_package(spdlog REQUIRED)

file(GLOB console_files CONFIGURE_DEPENDS ../console/*.html ../console/*.css ../console/*.js ../console/*.svg)
set(console_source ${CMAKE_CURRENT_BINARY_DIR}/console_files.cc)
add_custom_command(OUTPUT ${console_source} DEPENDS embed_console.cmake ${console_files} VERBATIM
  COMMAND ${CMAKE_COMMAND} "-DFILES=${console_files}" -D OUTPUT=${console_source} -P ${CMAKE_CURRENT_SOURCE_DIR}/embed_console.cmake)

# It has no IO, so that the simulator can run it too.
conclave_library(conclave_formation
  SOURCES formation/advice.cc formation/bootstrap.cc formation/first_revision.cc formation/formation.cc
          formation/generation.cc formation/presence.cc formation/restore_agreement.cc
  DEPENDS conclave_base)

conclave_library(conclave_server
  SOURCES address_frames.cc admin_socket.cc audit.cc background_thread.cc build.cc certificates.cc
          client_ports.cc client_urls.cc cluster_formation.cc cluster_guard.cc cluster_view.cc
          connection_limit_monitor.cc console.cc empty_cluster.cc
          data_directory.cc descriptors.cc findings.cc formation_files.cc identity.cc local_storage.cc log.cc open_ports.cc
          peer_directory.cc peer_network.cc plan.cc preflight.cc prepared_state.cc process.cc rebuild_cluster.cc recent_log.cc recover.cc
          restore.cc round_trips.cc server.cc service_manager.cc slow_write_monitor.cc small_file.cc startup_calls.cc
          state_change_logger.cc status_exchange.cc storage_threads.cc unreachable_peers.cc ${console_source}
  DEPENDS conclave_api conclave_formation conclave_net conclave_node conclave_env conclave_proto
  BATCHED APART audit.cc build.cc log.cc process.cc recover.cc ${console_source})
target_link_libraries(conclave_server PRIVATE spdlog::spdlog)
set(commit_header ${CMAKE_CURRENT_BINARY_DIR}/gen/server/commit.h)
add_custom_target(conclave_commit BYPRODUCTS ${commit_header} VERBATIM
  COMMAND ${CMAKE_COMMAND} -D SOURCE=${CMAKE_SOURCE_DIR} -D HEADER=${commit_header} -P ${CMAKE_SOURCE_DIR}/cmake/commit.cmake)
add_dependencies(conclave_server conclave_commit)
set_source_files_properties(build.cc PROPERTIES
  INCLUDE_DIRECTORIES ${CMAKE_CURRENT_BINARY_DIR}/gen COMPILE_DEFINITIONS CONCLAVE_VERSION="${PROJECT_VERSION}")

conclave_test(formation_test
  SOURCES formation/bootstrap_test.cc formation/first_revision_test.cc formation/generation_test.cc formation/presence_test.cc
          formation/restore_agreement_test.cc
  DEPENDS conclave_formation)
conclave_test(server_test
  SOURCES address_frames_test.cc audit_test.cc background_thread_test.cc client_urls_test.cc
          connection_limit_monitor_test.cc data_directory_test.cc descriptors_test.cc findings_test.cc
          formation_files_test.cc identity_test.cc log_test.cc plan_test.cc process_test.cc recover_test.cc restore_test.cc
          round_trips_test.cc slow_write_monitor_test.cc status_exchange_test.cc storage_threads_test.cc
          unreachable_peers_test.cc
  DEPENDS conclave_server)
