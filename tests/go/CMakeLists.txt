# The Go client and its adapters. They need a current Go, like the other tests of the long tier that use Go.
if(CONCLAVE_SANITIZE OR CONCLAVE_FUZZ)
  return()
endif()
set(server --conclave $<TARGET_FILE:conclave>)
add_test(NAME go_client.library COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/client_test.py ${server} Library NewProject)
add_test(NAME go_client.conformance COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/client_test.py ${server} Conformance)
# Compiling client-go takes minutes, so `make kubernetes` tests its adapter.
add_test(NAME go_client.adapters COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/adapters_test.py ${server} Gocron)
set(go_tests go_client.library go_client.conformance go_client.adapters)
set_tests_properties(${go_tests} PROPERTIES LABELS interop COST 200 TIMEOUT 1800 SKIP_RETURN_CODE 77
  ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
set_tests_properties(go_client.library go_client.adapters PROPERTIES PROCESSORS 2)
conclave_long_tests(${go_tests})
