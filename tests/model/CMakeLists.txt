add_test(NAME model.formation COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/formation_test.py)
set_tests_properties(model.formation PROPERTIES TIMEOUT 900 SKIP_RETURN_CODE 77)
conclave_long_tests(model.formation)
