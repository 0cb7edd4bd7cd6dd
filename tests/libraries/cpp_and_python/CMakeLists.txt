# The client library on real servers, and as it is installed.
conclave_test(client_administration_test
  SOURCES access_test.cc administration_test.cc group_test.cc keys_test.cc periodic_test.cc pool_test.cc queue_test.cc
  DEPENDS conclave_client conclave_server)
conclave_test(client_settings_test SOURCES settings_vectors_test.cc DEPENDS conclave_cli)
conclave_test_program(client_holder SOURCES holder.cc DEPENDS conclave_client)
conclave_test_program(client_conformance_driver SOURCES conformance_driver.cc DEPENDS conclave_client)
conclave_test_program(client_each_call SOURCES each_call.cc DEPENDS conclave_client)
conclave_test_program(client_pool_service SOURCES pool_service.cc DEPENDS conclave_client)
add_test(NAME client.pool_service
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/pool_service.py --conclave $<TARGET_FILE:conclave>
          --service $<TARGET_FILE:client_pool_service> --workers 4 --items 100 --kills 1 --rounds 1)
list(APPEND client_tests client.pool_service)
foreach(suite OneServer OneServerTls ThreeServers)
  add_test(NAME client.${suite}
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/client_test.py --conclave $<TARGET_FILE:conclave>
            --holder $<TARGET_FILE:client_holder> ${suite})
  list(APPEND client_tests client.${suite})
endforeach()
# The install tests are skipped under sanitizers, because the external programs would need the same flags.
if(NOT CONCLAVE_SANITIZE AND NOT CONCLAVE_FUZZ)
  foreach(suite ByCMake ByPkgConfig ByFetchContent)
    add_test(NAME client.install.${suite}
      COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/install_test.py --conclave $<TARGET_FILE:conclave>
              --build ${CMAKE_BINARY_DIR} --compiler ${CMAKE_CXX_COMPILER} ${suite})
    list(APPEND client_tests client.install.${suite})
    list(APPEND install_tests client.install.${suite})
  endforeach()
endif()
set_tests_properties(${client_tests} PROPERTIES LABELS interop TIMEOUT 600
  ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
if(install_tests)
  set_tests_properties(${install_tests} PROPERTIES PROCESSORS 2 TIMEOUT 1200 COST 100)
  conclave_nightly_tests(client.install.ByCMake client.install.ByPkgConfig client.install.ByFetchContent)
  # This one compiles the whole library again.
  set_tests_properties(client.install.ByFetchContent PROPERTIES TIMEOUT 2400)
endif()

# The Python client. Under a sanitizer only the server is instrumented, and one run of the faults is enough for that.
set(python_client ${PROJECT_SOURCE_DIR}/clients/python)
set(interfaces threads)
if(NOT CONCLAVE_SANITIZE)
  list(APPEND interfaces asyncio)
  file(GLOB python_files CONFIGURE_DEPENDS RELATIVE ${python_client} ${python_client}/tests/test_*.py)
  foreach(file IN LISTS python_files)
    string(REGEX REPLACE "tests/test_(.*)\\.py" "python_client.pytest.\\1" test ${file})
    add_test(NAME ${test} WORKING_DIRECTORY ${python_client}
      COMMAND ${PROJECT_SOURCE_DIR}/tools/python_tool.sh pytest -q ${file} --conclave=$<TARGET_FILE:conclave>)
    set_tests_properties(${test} PROPERTIES LABELS interop TIMEOUT 600 SKIP_RETURN_CODE 77 ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
  endforeach()
  conclave_long_tests(python_client.pytest.documents python_client.pytest.interruptions python_client.pytest.sickness)
endif()
foreach(interface ${interfaces})
  conclave_conformance(python_client.conformance.${interface} "env PYTHONPATH=src python3 tests/driver.py ${interface}"
    WITHOUT Path Streams)
  set(tests ${python_client.conformance.${interface}})
  set_tests_properties(${tests} PROPERTIES WORKING_DIRECTORY ${python_client})
  # Both interfaces run on one engine, so CI repeats only a part with asyncio. It also leaves out the two heavy loads.
  foreach(test IN LISTS tests)
    if(test MATCHES "\\.(Throughput|Zones)$" OR (interface STREQUAL asyncio AND NOT test MATCHES "\\.(Primitives|Renewals|Watches)$"))
      conclave_nightly_tests(${test})
    elseif(NOT test MATCHES "threads\\.(Faults|Primitives)$")
      conclave_long_tests(${test})
    endif()
  endforeach()
endforeach()

conclave_conformance(client.conformance $<TARGET_FILE:client_conformance_driver>
  WITHOUT Families InnerLocks Outages Path Prefetch Proxies Refusals Streams Throughput)
list(TRANSFORM conformance_core PREPEND client.conformance. OUTPUT_VARIABLE in_ci)
foreach(test IN LISTS client.conformance)
  if(test IN_LIST in_ci)
    conclave_long_tests(${test} PROGRAMS client_conformance_driver)
  else()
    conclave_nightly_tests(${test} PROGRAMS client_conformance_driver)
  endif()
endforeach()

if(NOT CONCLAVE_SANITIZE AND NOT CONCLAVE_FUZZ)
  foreach(language Go Java)
    add_test(NAME conformance.codecs.${language} COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/codecs_test.py ${language})
    set_tests_properties(conformance.codecs.${language} PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77)
    conclave_long_tests(conformance.codecs.${language})
  endforeach()
  set_tests_properties(conformance.codecs.Java PROPERTIES FIXTURES_REQUIRED java_client)
endif()

# The other languages' cores replay what the C++ core did in the simulator.
if(TARGET simulate AND NOT CONCLAVE_SANITIZE)
  foreach(language Python Go Java)
    add_test(NAME conformance.replay.${language}
      COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/replay_test.py ${language} ${CMAKE_CURRENT_BINARY_DIR}/vectors)
    set_tests_properties(conformance.replay.${language} PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77 FIXTURES_REQUIRED vectors)
    conclave_long_tests(conformance.replay.${language})
  endforeach()
  set_property(TEST conformance.replay.Java APPEND PROPERTY FIXTURES_REQUIRED java_client)
  set_tests_properties(conformance.replay.Java PROPERTIES RESOURCE_LOCK maven)
  add_test(NAME conformance.replay.record
    COMMAND simulate vectors --seeds 1-24 --seconds 15 --jobs 1 --set out=${CMAKE_CURRENT_BINARY_DIR}/vectors)
  set_tests_properties(conformance.replay.record PROPERTIES FIXTURES_SETUP vectors)
  conclave_long_tests(conformance.replay.record)
endif()
