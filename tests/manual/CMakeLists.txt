# The README and the manual say what the release build really does.
if(NOT CMAKE_BINARY_DIR STREQUAL "${CMAKE_SOURCE_DIR}/build/release")
  return()
endif()
add_test(NAME manual.commands COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/manual_test.py)
add_test(NAME manual.pages COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/page_test.py)
add_test(NAME manual.reference COMMAND /usr/bin/python3 ${CMAKE_SOURCE_DIR}/tools/reference.py --check)
set_tests_properties(manual.commands manual.pages manual.reference PROPERTIES ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
set_tests_properties(manual.commands PROPERTIES PROCESSORS 2 TIMEOUT 1800 FIXTURES_REQUIRED packages)
