# Benchmarks are not built with sanitizers, which distort timings and conflict with bench_raft's operator new.
if(CONCLAVE_SANITIZE)
  return()
endif()

# The log against a bare loop of the same writes and syncs.
conclave_binary(bench_wal SOURCES bench_wal.cc DEPENDS conclave_wal conclave_env CLI11::CLI11)

# Keyspace.
if(TARGET conclave_keyspace)
  conclave_binary(bench_keyspace SOURCES bench_keyspace.cc DEPENDS conclave_keyspace)
endif()

# Waiters of a lock.
if(TARGET conclave_coordination)
  conclave_binary(bench_locks SOURCES bench_locks.cc DEPENDS conclave_coordination)
endif()

# The assignment of pool items to workers.
if(TARGET conclave_coordination)
  conclave_binary(bench_planner SOURCES bench_planner.cc DEPENDS conclave_coordination CLI11::CLI11)
endif()

# bad_days.py preloads this into its servers.
add_library(turn_clock MODULE turn_clock.cc)
set_target_properties(turn_clock PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})

# Live sessions, at real servers or in memory.
if(TARGET conclave_net AND TARGET conclave_node)
  conclave_binary(bench_sessions SOURCES bench_sessions.cc
    DEPENDS conclave_net conclave_node conclave_proto CLI11::CLI11)
endif()

# Watchers of a group with very many members, at real servers.
if(TARGET conclave_client)
  conclave_binary(bench_groups SOURCES bench_groups.cc
    DEPENDS conclave_client conclave_net conclave_env conclave_proto CLI11::CLI11)
endif()

# ---- raft ----
conclave_binary(bench_raft SOURCES bench_raft.cc DEPENDS conclave_raft_testing)

# Three processes that replicate and sync, and nothing else.
if(TARGET conclave_net AND TARGET conclave_proto)
  conclave_binary(bench_floor SOURCES bench_floor.cc
    DEPENDS conclave_net conclave_env conclave_wal conclave_proto conclave_allocator CLI11::CLI11)
endif()

# The memory that idle connections use in a real server.
if(TARGET conclave_net AND TARGET conclave_proto)
  conclave_binary(bench_connections SOURCES bench_connections.cc DEPENDS conclave_net conclave_proto CLI11::CLI11)
endif()

# Compares unary calls with gRPC C++. The benchmark is skipped if that library is not
# installed.
find_library(GRPCXX grpc++)
find_program(GRPC_CPP_PLUGIN grpc_cpp_plugin)
if(TARGET conclave_net AND GRPCXX AND GRPC_CPP_PLUGIN)
  find_library(GRPC grpc REQUIRED)
  find_library(GPR gpr REQUIRED)
  find_library(ABSL_SYNCHRONIZATION absl_synchronization REQUIRED)  # needed by gRPC's headers
  set(bench_gen ${CMAKE_BINARY_DIR}/gen/bench)
  file(MAKE_DIRECTORY ${bench_gen})
  set(bench_gen_sources ${bench_gen}/grpc_echo.pb.cc ${bench_gen}/grpc_echo.grpc.pb.cc)
  add_custom_command(
    OUTPUT ${bench_gen_sources} ${bench_gen}/grpc_echo.pb.h ${bench_gen}/grpc_echo.grpc.pb.h
    COMMAND protobuf::protoc --cpp_out=${bench_gen} --grpc_out=${bench_gen}
            --plugin=protoc-gen-grpc=${GRPC_CPP_PLUGIN} -I ${CMAKE_CURRENT_SOURCE_DIR} grpc_echo.proto
    DEPENDS grpc_echo.proto
    VERBATIM)
  add_library(bench_grpc_proto STATIC ${bench_gen_sources})
  target_include_directories(bench_grpc_proto SYSTEM PUBLIC ${bench_gen})
  target_compile_options(bench_grpc_proto PRIVATE -w)
  target_link_libraries(bench_grpc_proto PUBLIC protobuf::libprotobuf ${GRPCXX} ${GRPC} ${GPR} ${ABSL_SYNCHRONIZATION})
  conclave_binary(bench_rpc SOURCES bench_rpc.cc grpc_echo.cc DEPENDS conclave_net bench_grpc_proto CLI11::CLI11)
endif()

# Only `make bench` and the comparisons need these, so they are outside the default target.
get_directory_property(benchmarks BUILDSYSTEM_TARGETS)
set_target_properties(${benchmarks} PROPERTIES EXCLUDE_FROM_ALL TRUE)
add_custom_target(benchmarks)
add_dependencies(benchmarks ${benchmarks})
