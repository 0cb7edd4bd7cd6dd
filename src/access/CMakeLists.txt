find_package(OpenSSL REQUIRED COMPONENTS Crypto)
find_library(CRYPT_LIBRARY crypt REQUIRED)

conclave_library(conclave_access
  SOURCES change.cc check.cc passwords.cc records.cc rules.cc
    tokens.cc
  DEPENDS conclave_base conclave_keyspace)
target_link_libraries(conclave_access PRIVATE OpenSSL::Crypto ${CRYPT_LIBRARY})

conclave_test(access_test SOURCES credentials_test.cc DEPENDS conclave_access)
