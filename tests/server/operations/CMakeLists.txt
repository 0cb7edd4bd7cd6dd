# What an operator looks at when something is wrong, and what he does about it: servers of this build, whose processes,
# disks and certificates fail.
foreach(part status backup)
  add_test(NAME operations.${part}
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py --conclave $<TARGET_FILE:conclave>)
endforeach()
# Under a sanitizer, nothing can be preloaded, and the tests that need it are skipped.
if(NOT CONCLAVE_SANITIZE AND NOT CONCLAVE_FUZZ)
  add_library(faulty_backup_disk MODULE faulty_backup_disk.cc)
  set(faulty_backup_disk FAULTY_BACKUP_DISK=$<TARGET_FILE:faulty_backup_disk>)
endif()
foreach(part snapshot_save scheduled_backup schedules backup_place restore_in_place)
  add_test(NAME operations.${part}
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py --conclave $<TARGET_FILE:conclave>)
  set_tests_properties(operations.${part} PROPERTIES TIMEOUT 600 ENVIRONMENT "PYTHONDONTWRITEBYTECODE=1;${faulty_backup_disk}")
endforeach()
# With disks of its own, as small file systems: as root only.
add_test(NAME operations.full_disk
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/full_disk_test.py --conclave $<TARGET_FILE:conclave>)
set_tests_properties(operations.status operations.backup operations.full_disk PROPERTIES TIMEOUT 300
  ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
set_tests_properties(operations.full_disk PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77)
# A sanitizer's runtime must be the first library of a process, so nothing can be preloaded there.
if(NOT CONCLAVE_SANITIZE AND NOT CONCLAVE_FUZZ)
  add_library(hanging_disk MODULE hanging_disk.cc)
  set(hanging_disk HANGING_DISK=$<TARGET_FILE:hanging_disk>)
endif()
foreach(part advice cut_off hanging_disk spares)
  add_test(NAME operations.${part}
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py --conclave $<TARGET_FILE:conclave>)
  set_tests_properties(operations.${part} PROPERTIES TIMEOUT 900 ENVIRONMENT "PYTHONDONTWRITEBYTECODE=1;${hanging_disk}")
endforeach()
conclave_waiting_tests(operations operations.cut_off operations.full_disk operations.hanging_disk operations.scheduled_backup operations.spares)
conclave_nightly_tests(operations.advice)
add_test(NAME operations.unattended COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/unattended_test.py --conclave $<TARGET_FILE:conclave>)
set_tests_properties(operations.unattended PROPERTIES TIMEOUT 900 ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
conclave_waiting_tests(operations operations.unattended)
# In a network namespace of its own.
add_test(NAME operations.open_ports COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/open_ports_test.py --conclave $<TARGET_FILE:conclave>)
set_tests_properties(operations.open_ports PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77 ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
# The leak sanitizer does not work under strace.
if(NOT CONCLAVE_SANITIZE AND NOT CONCLAVE_FUZZ)
  add_test(NAME operations.new_directories
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/new_directories_test.py --conclave $<TARGET_FILE:conclave>)
  set_tests_properties(operations.new_directories PROPERTIES TIMEOUT 300)
  conclave_long_tests(operations.new_directories)
endif()
# These measure memory, which a sanitizer changes.
if(NOT CONCLAVE_SANITIZE AND NOT CONCLAVE_FUZZ)
  add_test(NAME operations.low_space COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/low_space_test.py --conclave $<TARGET_FILE:conclave>)
  set_tests_properties(operations.low_space PROPERTIES TIMEOUT 600 SKIP_RETURN_CODE 77)
  # `make nightly ONLY=old-age` runs the whole year.
  add_library(stepped_clock MODULE stepped_clock.cc)
  add_test(NAME operations.old_age
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/old_age_test.py --conclave $<TARGET_FILE:conclave> --days 31 --minutes 10)
  set_tests_properties(operations.old_age PROPERTIES TIMEOUT 900 SKIP_RETURN_CODE 77 PROCESSORS 4 COST 600
    ENVIRONMENT STEPPED_CLOCK=$<TARGET_FILE:stepped_clock>)
  conclave_nightly_tests(operations.low_space operations.old_age)
endif()
add_test(NAME operations.advice_is_tested COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/check_advice_is_tested.py)
