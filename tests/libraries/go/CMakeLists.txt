# The Go client and its adapters. They need a current Go, like the other tests of the long tier that use Go.
if(CONCLAVE_SANITIZE OR CONCLAVE_FUZZ)
  return()
endif()
set(server --conclave $<TARGET_FILE:conclave>)
add_test(NAME go_client.library COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/client_test.py ${server} Library)
add_test(NAME go_client.slow_builds COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/client_test.py ${server} SlowBuilds NewProject)
# Compiling client-go takes minutes, so `make nightly ONLY=kubernetes` tests its adapter.
add_test(NAME go_client.adapters COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/adapters_test.py ${server} Gocron)
add_test(NAME go_client.shards COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/shards_test.py ${server})
set(compiling_tests go_client.library go_client.adapters go_client.shards go_client.slow_builds go_client.driver.long go_client.driver.nightly)
conclave_long_tests(go_client.library go_client.shards)
conclave_nightly_tests(go_client.adapters go_client.slow_builds)

set(in_ci ${conformance_core} Deploys Path)
set(long_classes ONLY ${in_ci})
set(nightly_classes WITHOUT ${in_ci})
# A fixture belongs to one tier, so each tier builds its own driver.
foreach(tier long nightly)
  set(driver ${CMAKE_CURRENT_BINARY_DIR}/driver_${tier})
  set(run_driver "env GORACE=atexit_sleep_ms=0 '${driver}'")
  add_test(NAME go_client.driver.${tier} COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/build_driver.py ${driver})
  conclave_conformance(go_client.conformance "${run_driver}" FLAGS --skip-without ${driver} ${${tier}_classes})
  if(tier STREQUAL nightly)
    # `make nightly ONLY=streams` runs the rest of the suite on this path.
    add_test(NAME go_client.fallback
      COMMAND python3 ${conformance_runner} ${server} --driver "${run_driver}" --skip-without ${driver} --only-http1 Path Primitives Keys)
    list(APPEND go_client.conformance go_client.fallback)
  endif()
  set_tests_properties(go_client.driver.${tier} PROPERTIES FIXTURES_SETUP go_driver_${tier})
  set_tests_properties(${go_client.conformance} PROPERTIES FIXTURES_REQUIRED go_driver_${tier})
  conclave_tests_of_tier(${tier} go_client.driver.${tier} ${go_client.conformance})
endforeach()

set_property(TEST ${compiling_tests} go_client.fallback APPEND PROPERTY LABELS interop)
set_tests_properties(${compiling_tests} go_client.fallback PROPERTIES COST 200 TIMEOUT 1800 SKIP_RETURN_CODE 77
  ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
# One at a time, so that each finds in Go's cache what the last one has compiled.
set_tests_properties(${compiling_tests} PROPERTIES PROCESSORS 2 RESOURCE_LOCK go_cache)
set_tests_properties(go_client.driver.long go_client.driver.nightly PROPERTIES COST 500)
