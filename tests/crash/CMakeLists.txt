# kill -9 of real servers under sixteen writers. Two seconds a kill or so.
conclave_binary(crash_writers SOURCES writers.cc DEPENDS conclave_cli conclave_net conclave_proto)
add_test(NAME crash.kill_loop
  COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/kill_loop.py --conclave $<TARGET_FILE:conclave>
          --writers $<TARGET_FILE:crash_writers> --kills 50)
set_tests_properties(crash.kill_loop PROPERTIES LABELS crash PROCESSORS 2 TIMEOUT 600
  ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
conclave_long_tests(crash.kill_loop PROGRAMS crash_writers)
