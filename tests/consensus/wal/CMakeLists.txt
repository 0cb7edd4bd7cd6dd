conclave_library(conclave_wal_model SOURCES model.cc DEPENDS conclave_wal)
conclave_test(wal_crash_test CPU_BOUND
  SOURCES crash_states_test.cc faults_test.cc
    reuse_test.cc
  DEPENDS conclave_wal conclave_wal_model conclave_trace_disk TIMEOUT 1800 NIGHTLY "CrashStates.EveryStorageCallOfSmallLogs"
  PRIVATE_NAMES kOwner)
conclave_test(wal_damage_test CPU_BOUND
  SOURCES damage_test.cc
  DEPENDS conclave_wal conclave_wal_model conclave_trace_disk TIMEOUT 1800)
conclave_test(wal_lives_test
  SOURCES lives_test.cc
  DEPENDS conclave_wal conclave_wal_model conclave_sim)
