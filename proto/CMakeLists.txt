# The wire contracts. Generated code lives under the build directory, compiled without warnings and without sanitizers:
# it is not ours to correct.
set(CONCLAVE_PROTO_GEN ${PROJECT_BINARY_DIR}/gen)
file(MAKE_DIRECTORY ${CONCLAVE_PROTO_GEN})

# conclave_proto_library(TARGET NAME...) compiles the files NAME.proto into one library.
function(conclave_proto_library target)
  list(TRANSFORM ARGN REPLACE ".+" "${CMAKE_CURRENT_SOURCE_DIR}/\\0.proto" OUTPUT_VARIABLE files)
  list(TRANSFORM ARGN REPLACE ".+" "${CONCLAVE_PROTO_GEN}/\\0.pb.cc" OUTPUT_VARIABLE sources)
  list(TRANSFORM ARGN REPLACE ".+" "${CONCLAVE_PROTO_GEN}/\\0.pb.h" OUTPUT_VARIABLE headers)
  add_custom_command(
    OUTPUT ${sources} ${headers}
    COMMAND protobuf::protoc --cpp_out=${CONCLAVE_PROTO_GEN} -I ${CMAKE_CURRENT_SOURCE_DIR} ${files}
    DEPENDS ${files}
    VERBATIM)
  add_library(${target} STATIC ${sources})
  target_include_directories(${target} SYSTEM PUBLIC ${CONCLAVE_PROTO_GEN})
  target_compile_options(${target} PRIVATE -w)
  target_link_libraries(${target} PUBLIC protobuf::libprotobuf)
  if(CONCLAVE_PRECOMPILED AND NOT target STREQUAL conclave_native_proto)
    target_precompile_headers(${target} REUSE_FROM conclave_native_proto)
  elseif(CONCLAVE_PRECOMPILED)
    target_precompile_headers(${target} PRIVATE <google/protobuf/extension_set.h> <google/protobuf/message.h>
      <google/protobuf/wire_format.h>)
  endif()
endfunction()

# The client library links only our own packages, so that a program can bring etcd's and gRPC's.
conclave_proto_library(conclave_native_proto
  conclave/client/etcd_subset conclave/v1/auth conclave/v1/cluster conclave/v1/election conclave/v1/endpoint
  conclave/v1/group conclave/v1/identity conclave/v1/lock conclave/v1/namespaces conclave/v1/pool conclave/v1/queue
  conclave/v1/schedule conclave/v1/session)
# conclave/v1/methods.h gives each method's path and messages one name, so that the compiler checks every call.
file(GLOB services CONFIGURE_DEPENDS conclave/v1/*.proto etcd/*.proto)
add_custom_command(
  OUTPUT ${CONCLAVE_PROTO_GEN}/conclave/v1/methods.h
  COMMAND ${CMAKE_COMMAND} "-DFILES=${services}" -DOUTPUT=${CONCLAVE_PROTO_GEN}/conclave/v1/methods.h
          -P ${CMAKE_CURRENT_SOURCE_DIR}/methods.cmake
  DEPENDS methods.cmake ${services}
  VERBATIM)
target_sources(conclave_native_proto PRIVATE ${CONCLAVE_PROTO_GEN}/conclave/v1/methods.h)
conclave_proto_library(conclave_ranges_proto conclave/client/etcd_ranges)
if(PROJECT_IS_TOP_LEVEL)
  conclave_proto_library(conclave_proto
    etcd/auth etcd/election etcd/health etcd/kv etcd/lock etcd/rpc grpc/reflection_v1 grpc/reflection_v1alpha
    conclave/v1/keys conclave/v1/monitoring conclave/v1/move)
  target_link_libraries(conclave_proto PUBLIC conclave_native_proto)
  conclave_proto_library(conclave_timeline_proto conclave/v1/timeline)
endif()
