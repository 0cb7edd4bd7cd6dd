conclave_library(conclave_diagnosis
  SOURCES descriptions.cc examination.cc lock_problems.cc namespace_limits.cc namespace_problems.cc problem.cc session_problems.cc
    work_problems.cc schedule_problems.cc
  DEPENDS conclave_base conclave_proto conclave_text)

conclave_test(diagnosis_test
  SOURCES diagnosis_test.cc
  DEPENDS conclave_diagnosis)
