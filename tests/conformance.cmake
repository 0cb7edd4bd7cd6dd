# The libraries' conformance suite, as one test for each class of scenarios, so that they run side by side.
set(conformance_runner ${PROJECT_SOURCE_DIR}/clients/conformance/runner.py)

# The classes are read from the runner, so that a new one cannot be forgotten here.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${conformance_runner})
file(READ ${conformance_runner} conformance_classes)
string(REGEX MATCH "__all__ = [^]]*" conformance_classes "${conformance_classes}")
string(REGEX MATCHALL "[A-Z][A-Za-z0-9]*" conformance_classes "${conformance_classes}")
if(NOT Faults IN_LIST conformance_classes)
  message(FATAL_ERROR "${conformance_runner} no longer lists its classes in __all__")
endif()
# `make nightly ONLY=links` runs this one.
list(REMOVE_ITEM conformance_classes LongLinks)

# CI has time for most of the suite only in Python with threads.
# The other languages run these classes there, and some add one or two of their own.
set(conformance_core Faults InnerLocks Primitives Renewals Results Sickness)

# conclave_conformance(NAME DRIVER [FLAGS flag ...] [ONLY class ...] [WITHOUT class ...]) adds the tests NAME.CLASS, and lists them in the variable NAME.
# WITHOUT names the classes that have no scenario for this library.
function(conclave_conformance name driver)
  cmake_parse_arguments(ARG "" "" "FLAGS;ONLY;WITHOUT" ${ARGN})
  set(tests "")
  foreach(class IN LISTS conformance_classes)
    if(NOT class IN_LIST ARG_WITHOUT AND (class IN_LIST ARG_ONLY OR NOT ARG_ONLY))
      add_test(NAME ${name}.${class}
        COMMAND python3 ${conformance_runner} --conclave $<TARGET_FILE:conclave> --driver "${driver}" ${ARG_FLAGS} ${class})
      list(APPEND tests ${name}.${class})
    endif()
  endforeach()
  set_tests_properties(${tests} PROPERTIES LABELS interop TIMEOUT 600 SKIP_RETURN_CODE 77)
  # It has five servers and ten clients, and their TTL is the default one.
  if(${name}.Zones IN_LIST tests)
    set_tests_properties(${name}.Zones PROPERTIES PROCESSORS 3)
  endif()
  # A session counts as busy from 250 operations a second, which Python does not reach on a small share of a core.
  if(${name}.Throughput IN_LIST tests)
    set_tests_properties(${name}.Throughput PROPERTIES PROCESSORS 3)
  endif()
  set(${name} ${tests} PARENT_SCOPE)
endfunction()

# Each language calls the typed job of each. The folders go, java and node of tests/libraries build the drivers.
if(NOT CONCLAVE_SANITIZE AND NOT CONCLAVE_FUZZ)
  set(go_driver ${CMAKE_CURRENT_BINARY_DIR}/libraries/go/driver_long)
  set(node_package ${CMAKE_CURRENT_BINARY_DIR}/libraries/node/long)
  add_test(NAME conformance.across_languages WORKING_DIRECTORY ${PROJECT_SOURCE_DIR}/clients/python
    COMMAND python3 -B ${PROJECT_SOURCE_DIR}/clients/conformance/across_languages.py --conclave $<TARGET_FILE:conclave>
            --driver "env PYTHONPATH=src python3 -B tests/driver.py threads"
            --driver "env GORACE=atexit_sleep_ms=0 '${go_driver}'" --skip-without ${go_driver}
            --driver "${PROJECT_SOURCE_DIR}/clients/java/tests/run.sh Driver"
            --driver "node '${node_package}/test/driver.mjs'" --skip-without ${node_package}/dist/index.js)
  set_tests_properties(conformance.across_languages PROPERTIES LABELS interop TIMEOUT 600 SKIP_RETURN_CODE 77
    FIXTURES_REQUIRED "go_driver_long;java_client;node_client_long")
  conclave_long_tests(conformance.across_languages)
endif()
