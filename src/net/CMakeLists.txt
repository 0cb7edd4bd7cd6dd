find_library(NGHTTP2 nghttp2 REQUIRED)
find_package(OpenSSL 3.0 REQUIRED)
find_package(ZLIB REQUIRED)

conclave_library(conclave_net
  SOURCES client.cc endpoint.cc http2/grpc_call.cc grpc/grpc_framing.cc grpc/gzip.cc http2/upload_queue.cc http/http1.cc http/http1_server.cc
    http/http_exchange.cc http/origin_guard.cc
    http/request_fields.cc http2/request_queue.cc http2/http2_client.cc http2/http2_request.cc http2/http2_stream.cc loop/alarm.cc
    loop/loop.cc loop/timer_heap.cc peer/peer_frame.cc peer/peer_links.cc
    http/request_head.cc http2/frame_allocator.cc peer/peer_sender.cc server.cc tcp/address.cc tcp/dialer.cc tcp/name_lookups.cc
    tcp/tcp_listener.cc tcp/unix_socket.cc tls/certificates.cc
    tcp/tcp.cc tls/tls.cc tls/workload_identity.cc tls/tls_socket.cc
    http2/http2_server.cc grpc/status_reason.cc tls/renewable_tls.cc answer_budget.cc
  DEPENDS conclave_base conclave_env)
target_compile_definitions(conclave_net PRIVATE ASIO_STANDALONE ASIO_NO_DEPRECATED)
target_link_libraries(conclave_net PUBLIC ${NGHTTP2} Threads::Threads
                      PRIVATE OpenSSL::SSL OpenSSL::Crypto ZLIB::ZLIB)
# nghttp2 1.57 added a limit on stream resets, and distributions have carried it back to older versions.
include(CheckCXXSymbolExists)
block()
  set(CMAKE_REQUIRED_LIBRARIES ${NGHTTP2})
  check_cxx_symbol_exists(nghttp2_option_set_stream_reset_rate_limit nghttp2/nghttp2.h CONCLAVE_NGHTTP2_LIMITS_RESETS)
endblock()
if(CONCLAVE_NGHTTP2_LIMITS_RESETS)
  target_compile_definitions(conclave_net PRIVATE CONCLAVE_NGHTTP2_LIMITS_RESETS)
endif()
# Instrumented and not optimised, the tests that move megabytes would run into their time limits.
if(CONCLAVE_SANITIZE)
  set(cpu_bound CPU_BOUND)
endif()
conclave_test(net_test ${cpu_bound}
  SOURCES connections_test.cc grpc/grpc_framing_test.cc http/origin_guard_test.cc http2/frame_allocator_test.cc http2/http2_flow_test.cc
    http2/http2_request_test.cc identity_test.cc keep_alive_test.cc loop/alarm_test.cc peer/tls_links_test.cc
    grpc/gzip_test.cc http/http1_test.cc http/request_fields_test.cc http2/http2_hostile_test.cc loop/loop_test.cc
    peer/peer_links_test.cc server_test.cc tcp/address_test.cc tcp/dialer_test.cc tls/tls_test.cc grpc/status_reason_test.cc
    http/buffer_quota_test.cc
  DEPENDS conclave_net
  PRIVATE_NAMES Fields)
# This one has a program of its own, because it replaces the system's lookup of names.
conclave_test(endpoint_test SOURCES endpoint_test.cc DEPENDS conclave_net)
if(TARGET endpoint_test)
  target_link_options(endpoint_test PRIVATE -Wl,--wrap=getaddrinfo)
endif()
