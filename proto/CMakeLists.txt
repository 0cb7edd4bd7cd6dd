# The wire contracts. Generated code lives under the build directory, compiled without warnings and without sanitizers:
# it is not ours to correct.
find_package(Protobuf REQUIRED)

set(CONCLAVE_PROTO_GEN ${CMAKE_BINARY_DIR}/gen)
file(MAKE_DIRECTORY ${CONCLAVE_PROTO_GEN})
set(proto_names etcd/auth etcd/kv etcd/rpc etcd/lock etcd/election etcd/health grpc/reflection_v1 grpc/reflection_v1alpha
  conclave/v1/auth conclave/v1/cluster conclave/v1/group conclave/v1/identity conclave/v1/lock conclave/v1/election conclave/v1/pool conclave/v1/queue conclave/v1/session)
set(proto_files "")
set(proto_sources "")
foreach(name ${proto_names})
  list(APPEND proto_files ${CMAKE_CURRENT_SOURCE_DIR}/${name}.proto)
  list(APPEND proto_sources ${CONCLAVE_PROTO_GEN}/${name}.pb.cc)
endforeach()
set(proto_headers ${proto_sources})
list(TRANSFORM proto_headers REPLACE "\\.cc$" ".h")
add_custom_command(
  OUTPUT ${proto_sources} ${proto_headers}
  COMMAND protobuf::protoc --cpp_out=${CONCLAVE_PROTO_GEN} -I ${CMAKE_CURRENT_SOURCE_DIR} ${proto_files}
  DEPENDS ${proto_files}
  VERBATIM)
add_library(conclave_proto STATIC ${proto_sources})
target_include_directories(conclave_proto SYSTEM PUBLIC ${CONCLAVE_PROTO_GEN})
target_compile_options(conclave_proto PRIVATE -w)
target_link_libraries(conclave_proto PUBLIC protobuf::libprotobuf)
