# Tests real clients against this build's servers. To validate a test, run it by hand against etcd with --system
# etcd.
foreach(suite OneServer OneServerTls ThreeServers ThreeServersTls LeaderKilled LeaderKilledTls Checks)
  add_test(NAME interop.etcdctl.${suite}
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/etcdctl_test.py --conclave $<TARGET_FILE:conclave> ${suite})
  list(APPEND interop_tests interop.etcdctl.${suite})
endforeach()
add_test(NAME interop.conclave
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/conclave_test.py --conclave $<TARGET_FILE:conclave>)
add_test(NAME interop.pools
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/pools_test.py --conclave $<TARGET_FILE:conclave>)
add_test(NAME interop.queues
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/queues_test.py --conclave $<TARGET_FILE:conclave>)
add_test(NAME interop.tls
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/tls_test.py --conclave $<TARGET_FILE:conclave>)
add_test(NAME interop.operations
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/operations_test.py --conclave $<TARGET_FILE:conclave>)
add_test(NAME interop.shared_locks
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/shared_locks_test.py --conclave $<TARGET_FILE:conclave> --seconds 12
    --readers 12 --writers 3)
foreach(suite Grow Replace Etcdctl Alone Tls)
  add_test(NAME interop.membership.${suite}
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/membership_test.py --conclave $<TARGET_FILE:conclave> ${suite})
  list(APPEND interop_tests interop.membership.${suite})
endforeach()
foreach(suite OneServer OneServerTls ThreeServers ThreeServersTls LeaderKilled LeaderKilledTls NotBegun Minority
              Ended)
  add_test(NAME interop.python_etcd3.${suite}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/python_etcd3_test.py --conclave $<TARGET_FILE:conclave> ${suite})
  list(APPEND interop_tests interop.python_etcd3.${suite})
  list(APPEND long_tests interop.python_etcd3.${suite})
endforeach()

# interop_driven(NAME PROGRAM [ARGUMENTS ...] [WITHOUT_TLS_ALONE check ...]): a client program against one server and
# three, with TLS and without. Some checks are of leases that end, which takes its time and is the same over TLS.
function(interop_driven name program)
  cmake_parse_arguments(ARG "" "" "ARGUMENTS;WITHOUT_TLS_ALONE" ${ARGN})
  foreach(nodes 1 3)
    set(command python3 ${CMAKE_CURRENT_SOURCE_DIR}/${program} --conclave $<TARGET_FILE:conclave> ${ARG_ARGUMENTS}
      --nodes ${nodes})
    add_test(NAME interop.${name}.${nodes} COMMAND ${command})
    list(TRANSFORM ARG_WITHOUT_TLS_ALONE PREPEND "--without=" OUTPUT_VARIABLE without)
    add_test(NAME interop.${name}.${nodes}.tls COMMAND ${command} --tls ${without})
    # The first test builds or installs the client, so the others wait for it.
    set_tests_properties(interop.${name}.${nodes} interop.${name}.${nodes}.tls PROPERTIES RESOURCE_LOCK interop_${name})
    list(APPEND interop_tests interop.${name}.${nodes} interop.${name}.${nodes}.tls)
    list(APPEND long_tests interop.${name}.${nodes} interop.${name}.${nodes}.tls)
  endforeach()
  set(long_tests ${long_tests} PARENT_SCOPE)
  set(interop_tests ${interop_tests} PARENT_SCOPE)
endfunction()
interop_driven(go go_test.py ARGUMENTS --build ${CMAKE_BINARY_DIR}/interop
  WITHOUT_TLS_ALONE lease-keepalive lease-expiry mutex-of-the-dead leader-session)
interop_driven(node node_test.py ARGUMENTS --build ${CMAKE_BINARY_DIR}/interop/node WITHOUT_TLS_ALONE leases)

foreach(suite Verbs Fleet Recovery Secrets)
  add_test(NAME interop.access.${suite}
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/access_test.py --conclave $<TARGET_FILE:conclave> ${suite})
  list(APPEND interop_tests interop.access.${suite})
endforeach()
foreach(suite Etcdctl Python Go Node)
  add_test(NAME interop.access.${suite}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/access_clients_test.py --conclave $<TARGET_FILE:conclave> ${suite})
  list(APPEND long_tests interop.access.${suite})
  list(APPEND interop_tests interop.access.${suite})
endforeach()
set_tests_properties(interop.access.Go PROPERTIES RESOURCE_LOCK interop_go)
set_tests_properties(interop.access.Node PROPERTIES RESOURCE_LOCK interop_node SKIP_REGULAR_EXPRESSION "skipped=1")

# gRPC's own C++ library as a peer: only where it is installed, and without the sanitizers, which it is not built with.
find_package(gRPC CONFIG QUIET)
find_program(GRPC_CPP_PLUGIN grpc_cpp_plugin)
if(gRPC_FOUND AND GRPC_CPP_PLUGIN AND NOT CONCLAVE_FUZZ)
  set(grpc_gen ${CMAKE_CURRENT_BINARY_DIR}/gen)
  file(MAKE_DIRECTORY ${grpc_gen})
  set(grpc_protos "")
  set(grpc_sources "")
  foreach(name rpc lock election health)
    list(APPEND grpc_protos ${CMAKE_SOURCE_DIR}/proto/etcd/${name}.proto)
    list(APPEND grpc_sources ${grpc_gen}/etcd/${name}.grpc.pb.cc)
  endforeach()
  set(grpc_headers ${grpc_sources})
  list(TRANSFORM grpc_headers REPLACE "\\.cc$" ".h")
  add_custom_command(
    OUTPUT ${grpc_sources} ${grpc_headers}
    COMMAND protobuf::protoc --grpc_out=${grpc_gen} --plugin=protoc-gen-grpc=${GRPC_CPP_PLUGIN}
            -I ${CMAKE_SOURCE_DIR}/proto ${grpc_protos}
    DEPENDS ${grpc_protos}
    VERBATIM)
  add_library(interop_grpc_services STATIC ${grpc_sources})
  target_include_directories(interop_grpc_services SYSTEM PUBLIC ${grpc_gen})
  target_compile_options(interop_grpc_services PRIVATE -w)
  target_link_libraries(interop_grpc_services PUBLIC conclave_proto gRPC::grpc++)
  add_executable(interop_grpc grpc_client.cc)
  set_target_properties(interop_grpc PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/interop)
  # Debian's Abseil includes <ciso646>, for which libstdc++ has a #warning.
  target_compile_options(interop_grpc PRIVATE -Wall -Wextra -Wno-cpp $<$<BOOL:${CONCLAVE_WARNINGS_AS_ERRORS}>:-Werror>)
  target_link_libraries(interop_grpc PRIVATE interop_grpc_services fmt::fmt CLI11::CLI11)
  interop_driven(grpc grpc_test.py ARGUMENTS --client $<TARGET_FILE:interop_grpc>)
  set(grpc_programs interop_grpc interop_grpc_services)
elseif(NOT CONCLAVE_FUZZ)
  # A skipped test, so that CI notices the gap.
  add_test(NAME interop.grpc COMMAND sh -c "echo 'gRPC for C++ is not installed'; exit 77")
  set_tests_properties(interop.grpc PROPERTIES SKIP_RETURN_CODE 77)
  list(APPEND long_tests interop.grpc)
endif()

list(APPEND interop_tests interop.conclave interop.pools interop.queues interop.shared_locks interop.operations interop.tls)
# The first build of the Go client takes a minute or two.
set_tests_properties(${interop_tests} PROPERTIES LABELS interop TIMEOUT 600
  ENVIRONMENT PYTHONDONTWRITEBYTECODE=1)
# The test is skipped if the npm packages are missing and cannot be downloaded.
set_tests_properties(interop.node.1 interop.node.1.tls interop.node.3 interop.node.3.tls PROPERTIES SKIP_RETURN_CODE 77)
set_tests_properties(interop.conclave PROPERTIES COST 70)

# CI runs each client against one plain server, and against three with TLS. The other two variants are nightly, and so is
# gRPC's client, which takes long to compile.
set(nightly_tests ${interop_tests} ${long_tests})
list(REMOVE_DUPLICATES nightly_tests)
list(FILTER nightly_tests INCLUDE REGEX "^interop\\.grpc|\\.(OneServerTls|ThreeServers|LeaderKilled|1\\.tls|3)$")
list(REMOVE_ITEM long_tests ${nightly_tests})
conclave_long_tests(${long_tests})
# `etcdctl check perf` takes a minute.
conclave_nightly_tests(${nightly_tests} interop.etcdctl.Checks PROGRAMS ${grpc_programs})
