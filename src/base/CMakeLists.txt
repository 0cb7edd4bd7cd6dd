find_package(OpenSSL REQUIRED COMPONENTS Crypto)

conclave_library(conclave_base
  SOURCES assert.cc base64.cc bytes.cc cluster_name.cc crc32c.cc entry.cc error.cc mark.cc membership.cc node_id.cc random.cc
  DEPENDS fmt::fmt)
target_link_libraries(conclave_base PRIVATE OpenSSL::Crypto)
conclave_test(base_test
  SOURCES base64_test.cc bytes_test.cc cluster_name_test.cc crc32c_test.cc mark_test.cc membership_test.cc random_test.cc ring_test.cc types_test.cc
  DEPENDS conclave_base)
