# The two tiers of CTest's tests (docs/internals/testing.md). A test belongs to `./test` unless it is named in a call of
# conclave_long_tests, which leaves it to `./test --all`.
#
# ./test gives CTest two slots for each core, because most tests of real servers wait more than they compute. A test
# that puts servers under load sets PROCESSORS to 2.

# What only the long tests run, and so the default target does not build.
add_custom_target(long_test_programs)

# conclave_long_tests(TEST ... [PROGRAMS target ...])
function(conclave_long_tests)
  cmake_parse_arguments(ARG "" "" "PROGRAMS" ${ARGN})
  set_property(TEST ${ARG_UNPARSED_ARGUMENTS} APPEND PROPERTY LABELS long)
  if(ARG_PROGRAMS)
    set_target_properties(${ARG_PROGRAMS} PROPERTIES EXCLUDE_FROM_ALL TRUE)
    add_dependencies(long_test_programs ${ARG_PROGRAMS})
  endif()
endfunction()
