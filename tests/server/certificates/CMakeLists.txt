# What a caller gets from a certificate: its own, a workload's or a proxy's.
foreach(part who_may_connect trust_domains expiry access_off)
  add_test(NAME certificates.${part}
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py --conclave $<TARGET_FILE:conclave>)
  set_tests_properties(certificates.${part} PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77)
endforeach()
# The first needs nginx and HAProxy, and the second waits for certificates to expire.
conclave_long_tests(certificates.who_may_connect certificates.expiry)
