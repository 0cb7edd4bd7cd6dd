conclave_library(conclave_mover
  SOURCES copier.cc mover.cc
  DEPENDS conclave_base conclave_proto conclave_text
  LIGHTLY_OPTIMISED)
