# What crosses folders; a line for each.
if(TARGET conclave_sim)
  add_subdirectory(wal)
  add_subdirectory(node)
  add_subdirectory(compat)
endif()
add_subdirectory(interop)
add_subdirectory(crash)
add_subdirectory(differential)
add_subdirectory(discovery)
add_subdirectory(fleet)
add_subdirectory(hostile)
add_subdirectory(client)
add_subdirectory(web)
add_subdirectory(start)
add_subdirectory(oncall)
add_subdirectory(access)
add_subdirectory(commands)
add_subdirectory(console)
add_subdirectory(manual)
add_subdirectory(packages)

# A client's session against the server's own sessions, without a network between.
conclave_test(session_core_test
  SOURCES session_core_test.cc
  DEPENDS conclave_session_core conclave_layers)
conclave_test(session_vectors_test SOURCES session_vectors_test.cc DEPENDS conclave_session_core)

# The house itself: arrows between folders, linters, and the tools that run the tests.
add_test(NAME house.dependencies COMMAND /usr/bin/python3 ${CMAKE_SOURCE_DIR}/tools/check_dependencies.py)
add_test(NAME house.planted COMMAND /usr/bin/python3 ${CMAKE_SOURCE_DIR}/tools/planted.py --check)
add_test(NAME house.dependency_check COMMAND /usr/bin/python3 ${CMAKE_SOURCE_DIR}/tools/check_dependencies_test.py)
add_test(NAME house.nightly COMMAND /usr/bin/python3 -B ${CMAKE_SOURCE_DIR}/tools/nightly_test.py)
add_test(NAME house.test_summary COMMAND /usr/bin/python3 -B ${CMAKE_SOURCE_DIR}/tools/test_summary_test.py)
add_test(NAME house.setup COMMAND /usr/bin/python3 -B ${CMAKE_SOURCE_DIR}/tools/setup_test.py)
add_test(NAME house.lint COMMAND ${CMAKE_SOURCE_DIR}/tools/lint.sh)
add_test(NAME house.lint_cpp_check COMMAND /usr/bin/python3 -B ${CMAKE_SOURCE_DIR}/tools/lint_cpp_test.py)
set_tests_properties(house.lint house.lint_cpp_check PROPERTIES SKIP_RETURN_CODE 77)
conclave_long_tests(house.lint house.lint_cpp_check)
