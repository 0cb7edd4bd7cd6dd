# One cluster, one history: restores, lost disks and copied directories, on real servers.
foreach(part restores sessions lost_disks directories clients)
  add_test(NAME lineage.${part}
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py --conclave $<TARGET_FILE:conclave>)
  set_tests_properties(lineage.${part} PROPERTIES TIMEOUT 600)
endforeach()
conclave_long_tests(lineage.restores lineage.sessions lineage.lost_disks lineage.clients)
