# The session state machine has no IO, so that the simulator can run it too.
conclave_library(conclave_session_core
  SOURCES core/observed_elections.cc core/offers.cc core/owned_items.cc core/session_core.cc core/session_operations.cc
  DEPENDS conclave_base conclave_native_proto)
target_include_directories(conclave_session_core PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/include)

# The C++ client library. It is installed as one archive that includes its internal dependencies, with the headers
# of include/. tests/libraries/cpp_and_python builds programs against the installed copy.
conclave_library(conclave_client
  SOURCES administration.cc claims/election.cc session/election_observers.cc claims/held.cc session/held_claims.cc session/held_state.cc
    claims/pending_claim.cc client.cc group/group.cc periodic/periodic.cc
    group/group_watch.cc kv.cc names.cc periodic/period_record.cc session/session.cc session/session_manager.cc
    session/session_stream.cc transport/cluster_choice.cc transport/cluster_discovery.cc work/pool.cc
    session/io.cc transport/inquiry.cc transport/unary_caller.cc work/consumer.cc work/enqueue.cc work/task_result.cc work/queue.cc
    work/router.cc work/worker.cc work/working_session.cc
    callbacks/callback_thread.cc callbacks/stop_requests.cc
    keys/key_watch.cc keys/prefixes.cc transport/address_learner.cc transport/checked_channel.cc transport/server_list.cc
    session/watch_stream.cc session/side_calls.cc transport/history_check.cc work/schedule.cc transport/password_file.cc transport/renewal_warning.cc
  DEPENDS conclave_base conclave_env conclave_net conclave_native_proto conclave_ranges_proto conclave_session_core Threads::Threads)
target_include_directories(conclave_client PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/include)

# A project that uses FetchContent gets the public headers, but neither our internal ones nor our warning flags.
if(NOT PROJECT_IS_TOP_LEVEL)
  add_library(conclave_client_interface INTERFACE)
  target_include_directories(conclave_client_interface SYSTEM INTERFACE ${CMAKE_CURRENT_SOURCE_DIR}/include)
  target_compile_features(conclave_client_interface INTERFACE cxx_std_23)
  target_link_libraries(conclave_client_interface INTERFACE $<LINK_ONLY:conclave_client>)
  add_library(Conclave::client ALIAS conclave_client_interface)
  return()
endif()

# ---- What programs outside of the tree build against: `cmake --install build/release --component client` ----
include(GNUInstallDirs)
include(CMakePackageConfigHelpers)
add_library(conclave_client_package STATIC
  $<TARGET_OBJECTS:conclave_client> $<TARGET_OBJECTS:conclave_session_core> $<TARGET_OBJECTS:conclave_net>
  $<TARGET_OBJECTS:conclave_env> $<TARGET_OBJECTS:conclave_base> $<TARGET_OBJECTS:conclave_native_proto>
  $<TARGET_OBJECTS:conclave_ranges_proto>)
set_target_properties(conclave_client_package PROPERTIES
  OUTPUT_NAME conclave_client ARCHIVE_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/package LINKER_LANGUAGE CXX)
install(TARGETS conclave_client_package ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT client)
install(DIRECTORY include/conclave DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} COMPONENT client FILES_MATCHING PATTERN "*.h")

set(CONCLAVE_CMAKE_DIRECTORY ${CMAKE_INSTALL_LIBDIR}/cmake/Conclave)
configure_package_config_file(package/ConclaveConfig.cmake.in ${CMAKE_BINARY_DIR}/package/ConclaveConfig.cmake
  INSTALL_DESTINATION ${CONCLAVE_CMAKE_DIRECTORY} PATH_VARS CMAKE_INSTALL_INCLUDEDIR CMAKE_INSTALL_LIBDIR)
# A project that asks for an earlier version keeps working, as docs/operate/versions.md promises.
write_basic_package_version_file(${CMAKE_BINARY_DIR}/package/ConclaveConfigVersion.cmake COMPATIBILITY SameMajorVersion)
install(FILES ${CMAKE_BINARY_DIR}/package/ConclaveConfig.cmake ${CMAKE_BINARY_DIR}/package/ConclaveConfigVersion.cmake
  DESTINATION ${CONCLAVE_CMAKE_DIRECTORY} COMPONENT client)

# Found from where the file lies, so that the prefix may be moved.
file(RELATIVE_PATH CONCLAVE_PREFIX_FROM_PC /prefix/${CMAKE_INSTALL_LIBDIR}/pkgconfig /prefix)
string(REGEX REPLACE "/$" "" CONCLAVE_PREFIX_FROM_PC ${CONCLAVE_PREFIX_FROM_PC})
configure_file(package/conclave-client.pc.in ${CMAKE_BINARY_DIR}/package/conclave-client.pc @ONLY)
install(FILES ${CMAKE_BINARY_DIR}/package/conclave-client.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig COMPONENT client)

conclave_test(client_test
  SOURCES administration_test.cc client_test.cc transport/address_learner_test.cc transport/cluster_choice_test.cc
    transport/server_list_test.cc
  DEPENDS conclave_client conclave_proto)
