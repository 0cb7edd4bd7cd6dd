# HTTP beside gRPC: programs that speak it, and web pages in a browser that may not command the cluster.
add_test(NAME http.clients
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/clients_test.py --conclave $<TARGET_FILE:conclave>)
add_test(NAME http.browser
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/browser_test.py --conclave $<TARGET_FILE:conclave>)
add_test(NAME http.console_server
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/console_server_test.py --conclave $<TARGET_FILE:conclave>)
add_test(NAME http.streams
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/streams_test.py --conclave $<TARGET_FILE:conclave>)
set_tests_properties(http.clients http.browser http.console_server http.streams PROPERTIES LABELS interop TIMEOUT 600 SKIP_RETURN_CODE 77
  ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
set_tests_properties(http.browser PROPERTIES PROCESSORS 3 RESOURCE_LOCK browser COST 300)
add_test(NAME http.json_http2
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/json_http2.py --conclave $<TARGET_FILE:conclave> --driver $<TARGET_FILE:differential> --requests 20000)
set_tests_properties(http.json_http2 PROPERTIES LABELS interop PROCESSORS 2 TIMEOUT 600 SKIP_RETURN_CODE 77
  ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
conclave_long_tests(http.clients http.browser)
conclave_nightly_tests(http.json_http2)
