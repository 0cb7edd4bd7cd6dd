# What an operator looks at when something is wrong, and what he does about it: servers of this build, whose processes,
# disks and certificates fail.
foreach(part status backup)
  add_test(NAME oncall.${part}
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py --conclave $<TARGET_FILE:conclave>)
endforeach()
# With disks of its own, as small file systems: as root only.
foreach(part full_disk btrfs)
  add_test(NAME oncall.${part}
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py --conclave $<TARGET_FILE:conclave>)
endforeach()
set_tests_properties(oncall.status oncall.backup oncall.full_disk oncall.btrfs PROPERTIES TIMEOUT 300
  ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
set_tests_properties(oncall.full_disk oncall.btrfs PROPERTIES SKIP_RETURN_CODE 77)
