# CTest reads this before it runs any test, so that the Python tests find tests/harness.
get_filename_component(root ${CMAKE_CURRENT_LIST_DIR} DIRECTORY)
set(ENV{PYTHONPATH} ${root}/tests)
