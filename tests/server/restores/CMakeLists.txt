# One cluster, one history: restores, lost disks and copied directories, on real servers.
foreach(part restores sessions lost_disks directories clients members old_disks diagnosis belonging)
  add_test(NAME restores.${part}
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py --conclave $<TARGET_FILE:conclave>)
  set_tests_properties(restores.${part} PROPERTIES TIMEOUT 600)
endforeach()
conclave_waiting_tests(restores restores.restores restores.sessions restores.lost_disks restores.clients restores.members restores.old_disks
  restores.diagnosis restores.belonging)

# A sanitizer's runtime must be the first library of a process, so nothing can be preloaded there.
if(CONCLAVE_SANITIZE OR CONCLAVE_FUZZ)
  return()
endif()
add_library(frozen_wall_clock MODULE frozen_wall_clock.cc)
set_property(TEST restores.diagnosis APPEND PROPERTY ENVIRONMENT FROZEN_WALL_CLOCK=$<TARGET_FILE:frozen_wall_clock>)
add_library(failing_reads MODULE failing_reads.cc)
foreach(class Alone OneOfThree TwoOfThree ThreeOfThree Waiting LostForGood)
  add_test(NAME restores.doubtful_starts.${class}
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/doubtful_starts_test.py --conclave $<TARGET_FILE:conclave> ${class})
  set_tests_properties(restores.doubtful_starts.${class} PROPERTIES TIMEOUT 900
    ENVIRONMENT "FAILING_READS_LIBRARY=$<TARGET_FILE:failing_reads>;HANGING_DISK=$<TARGET_FILE:hanging_disk>")
endforeach()
conclave_nightly_tests(restores.doubtful_starts.Alone restores.doubtful_starts.OneOfThree restores.doubtful_starts.TwoOfThree
  restores.doubtful_starts.ThreeOfThree)
