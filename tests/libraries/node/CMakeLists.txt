# The library for Node.js. (tests/consensus/replica is about a server's node.) Its build installs packages, so nothing here is in the short tier.
if(CONCLAVE_SANITIZE OR CONCLAVE_FUZZ)
  return()
endif()
set(python python3 -B)
set(server --conclave $<TARGET_FILE:conclave>)

# A fixture belongs to one tier, so each tier builds its own copy of the package.
foreach(tier long nightly)
  set(${tier}_package ${CMAKE_CURRENT_BINARY_DIR}/${tier})
  add_test(NAME node_client.build.${tier} COMMAND ${python} ${CMAKE_CURRENT_SOURCE_DIR}/build.py ${${tier}_package})
  set_tests_properties(node_client.build.${tier} PROPERTIES FIXTURES_SETUP node_client_${tier} LABELS interop TIMEOUT 900 COST 500
    SKIP_RETURN_CODE 77)
endforeach()

set(long_tests "")
foreach(class Lint Units Page)
  add_test(NAME node_client.${class} COMMAND ${python} ${CMAKE_CURRENT_SOURCE_DIR}/package_test.py ${server} --package ${long_package} ${class})
  list(APPEND long_tests node_client.${class})
endforeach()
# tests/libraries/cpp_and_python records what the C++ core does in the simulator.
if(TARGET simulate)
  add_test(NAME conformance.replay.Node COMMAND ${python} ${CMAKE_CURRENT_SOURCE_DIR}/package_test.py --package ${long_package}
    --vectors ${CMAKE_BINARY_DIR}/tests/libraries/cpp_and_python/vectors Replay)
  set_property(TEST conformance.replay.Node APPEND PROPERTY FIXTURES_REQUIRED vectors)
  list(APPEND long_tests conformance.replay.Node)
endif()
add_test(NAME node_client.long_links COMMAND ${python} ${conformance_runner} ${server} --driver "node '${nightly_package}/test/driver.mjs'"
  --skip-without ${nightly_package}/dist/index.js --long-links LongLinks)
set(nightly_tests node_client.long_links)
set_tests_properties(${long_tests} ${nightly_tests} PROPERTIES LABELS interop TIMEOUT 900 SKIP_RETURN_CODE 77)

set(in_ci ${conformance_core} Keys)
set(long_classes ONLY ${in_ci})
# clients/conformance/README.md says why these have no scenario for Node.
set(nightly_classes WITHOUT ${in_ci} Judge Path Proxies Refusals)
foreach(tier long nightly)
  conclave_conformance(node_client.conformance "node '${${tier}_package}/test/driver.mjs'"
    FLAGS --skip-without ${${tier}_package}/dist/index.js ${${tier}_classes})
  list(APPEND ${tier}_tests ${node_client.conformance})
  set_property(TEST ${${tier}_tests} APPEND PROPERTY FIXTURES_REQUIRED node_client_${tier})
  conclave_tests_of_tier(${tier} node_client.build.${tier} ${${tier}_tests})
endforeach()
