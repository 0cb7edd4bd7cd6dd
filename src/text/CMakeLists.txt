conclave_library(conclave_text
  SOURCES durations.cc quantities.cc quoting.cc rates.cc short_duration.cc sizes.cc
  DEPENDS conclave_base)
conclave_test(text_test SOURCES quantities_test.cc DEPENDS conclave_text)
