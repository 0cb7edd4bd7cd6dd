# On machines of its own, as network namespaces: as root only.
add_test(NAME zones.regions
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/zones_test.py --conclave $<TARGET_FILE:conclave>)
set_tests_properties(zones.regions PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77 ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
conclave_nightly_tests(zones.regions)
