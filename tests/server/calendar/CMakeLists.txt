# Cron expressions against cronsim, an independent implementation of Debian's rules.
conclave_test_program(calendar_next_runs SOURCES next_runs.cc DEPENDS conclave_calendar)
add_test(NAME calendar.cronsim
  COMMAND ${PROJECT_SOURCE_DIR}/tools/python_tool.sh python ${CMAKE_CURRENT_SOURCE_DIR}/cronsim_test.py $<TARGET_FILE:calendar_next_runs>)
set_tests_properties(calendar.cronsim PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77 ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
