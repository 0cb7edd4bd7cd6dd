# The tests in qemu run by their make targets, and not under CTest.
conclave_test_program(power_cut_small_segments SOURCES power_cut_small_segments.cc DEPENDS conclave_wal)
set_target_properties(power_cut_small_segments PROPERTIES EXCLUDE_FROM_ALL TRUE)
add_dependencies(nightly_test_programs power_cut_small_segments)
