# The Java client. Its build runs the linters, and installs the jars in the local Maven repository.
if(CONCLAVE_SANITIZE OR CONCLAVE_FUZZ)
  return()
endif()
set(java_sources ${PROJECT_SOURCE_DIR}/clients/java)
set(maven mvn --batch-mode --no-transfer-progress --activate-profiles checks)
add_test(NAME java_client.build WORKING_DIRECTORY ${java_sources} COMMAND ${maven} install -DskipTests)
add_test(NAME java_client.junit WORKING_DIRECTORY ${java_sources}
  COMMAND ${CMAKE_COMMAND} -E env CONCLAVE_BINARY=$<TARGET_FILE:conclave> ${maven} surefire:test)
add_test(NAME java_client.outside
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/outside_test.py --conclave $<TARGET_FILE:conclave>)
# A fixture belongs to one tier. If both tiers run, the two builds come before all tests that use the classes.
add_test(NAME java_client.build.nightly WORKING_DIRECTORY ${java_sources} COMMAND ${maven} test-compile)
set(driver "${java_sources}/tests/run.sh Driver")
# `make nightly ONLY=streams` runs the rest of the suite on this path.
add_test(NAME java_client.fallback
  COMMAND python3 ${conformance_runner} --conclave $<TARGET_FILE:conclave> --driver "${driver}" --only-http1 Path Primitives Keys)
set_tests_properties(java_client.build java_client.build.nightly java_client.junit java_client.outside java_client.fallback
  PROPERTIES LABELS interop TIMEOUT 1200 COST 200 ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
set_tests_properties(java_client.build PROPERTIES FIXTURES_SETUP java_client PROCESSORS 3 COST 500 DEPENDS java_client.build.nightly)
set_tests_properties(java_client.build.nightly PROPERTIES FIXTURES_SETUP java_client_nightly PROCESSORS 3 COST 500)
# Two Mavens must not download into one repository at the same time.
set_tests_properties(java_client.junit java_client.outside PROPERTIES RESOURCE_LOCK maven PROCESSORS 2)

set(in_ci ${conformance_core} Path)
conclave_conformance(java_client.conformance "${driver}" ONLY ${in_ci})
set(long_tests ${java_client.conformance} java_client.junit)
set_tests_properties(${long_tests} PROPERTIES FIXTURES_REQUIRED java_client)
conclave_long_tests(java_client.build ${long_tests})

conclave_conformance(java_client.conformance "${driver}" WITHOUT ${in_ci})
set(nightly_tests ${java_client.conformance} java_client.fallback java_client.outside)
set_tests_properties(${nightly_tests} PROPERTIES FIXTURES_REQUIRED java_client_nightly DEPENDS java_client.build)
conclave_nightly_tests(java_client.build.nightly ${nightly_tests})
