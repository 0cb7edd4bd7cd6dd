conclave_library(conclave_text
  SOURCES quoting.cc short_duration.cc sizes.cc
  DEPENDS conclave_base
  BATCHED)
