# What an operator looks at when something is wrong, and what he does about it: servers of this build, whose processes,
# disks and certificates fail.
foreach(part status backup)
  add_test(NAME oncall.${part}
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py --conclave $<TARGET_FILE:conclave>)
endforeach()
# Under a sanitizer, nothing can be preloaded, and the tests that need it are skipped.
if(NOT CONCLAVE_SANITIZE AND NOT CONCLAVE_FUZZ)
  add_library(faulty_backup_disk MODULE faulty_backup_disk.cc)
  set(faulty_backup_disk FAULTY_BACKUP_DISK=$<TARGET_FILE:faulty_backup_disk>)
endif()
foreach(part snapshot_save scheduled_backup schedules backup_place restore_in_place)
  add_test(NAME oncall.${part}
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py --conclave $<TARGET_FILE:conclave>)
  set_tests_properties(oncall.${part} PROPERTIES TIMEOUT 600 ENVIRONMENT "PYTHONDONTWRITEBYTECODE=1;${faulty_backup_disk}")
endforeach()
# With disks of its own, as small file systems: as root only.
add_test(NAME oncall.full_disk
  COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/full_disk_test.py --conclave $<TARGET_FILE:conclave>)
set_tests_properties(oncall.status oncall.backup oncall.full_disk PROPERTIES TIMEOUT 300
  ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
set_tests_properties(oncall.full_disk PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77)
# A sanitizer's runtime must be the first library of a process, so nothing can be preloaded there.
if(NOT CONCLAVE_SANITIZE AND NOT CONCLAVE_FUZZ)
  add_library(hanging_disk MODULE hanging_disk.cc)
  set(hanging_disk HANGING_DISK=$<TARGET_FILE:hanging_disk>)
endif()
foreach(part advice cut_off hanging_disk spares)
  add_test(NAME oncall.${part}
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py --conclave $<TARGET_FILE:conclave>)
  set_tests_properties(oncall.${part} PROPERTIES TIMEOUT 900 ENVIRONMENT "PYTHONDONTWRITEBYTECODE=1;${hanging_disk}")
endforeach()
conclave_long_tests(oncall.advice oncall.cut_off oncall.full_disk oncall.hanging_disk oncall.scheduled_backup oncall.spares)
add_test(NAME oncall.unattended COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/unattended_test.py --conclave $<TARGET_FILE:conclave>)
set_tests_properties(oncall.unattended PROPERTIES TIMEOUT 900 ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
conclave_long_tests(oncall.unattended)
# In a network namespace of its own.
add_test(NAME oncall.open_ports COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/open_ports_test.py --conclave $<TARGET_FILE:conclave>)
set_tests_properties(oncall.open_ports PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77 ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
# These measure memory, which a sanitizer changes.
if(NOT CONCLAVE_SANITIZE AND NOT CONCLAVE_FUZZ)
  add_test(NAME oncall.low_space COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/low_space_test.py --conclave $<TARGET_FILE:conclave>)
  set_tests_properties(oncall.low_space PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77)
  # `make old-age` runs the whole year.
  add_library(stepped_clock MODULE stepped_clock.cc)
  add_test(NAME oncall.old_age
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/old_age_test.py --conclave $<TARGET_FILE:conclave> --days 31 --minutes 10)
  set_tests_properties(oncall.old_age PROPERTIES TIMEOUT 900 SKIP_RETURN_CODE 77 PROCESSORS 4 COST 600
    ENVIRONMENT STEPPED_CLOCK=$<TARGET_FILE:stepped_clock>)
  conclave_long_tests(oncall.low_space oncall.old_age)
endif()
add_test(NAME oncall.advice_is_tested COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/check_advice_is_tested.py)
