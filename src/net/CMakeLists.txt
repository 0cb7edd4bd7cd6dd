find_library(NGHTTP2 nghttp2 REQUIRED)
find_package(OpenSSL 3.0 REQUIRED)
find_package(ZLIB REQUIRED)

conclave_library(conclave_net
  SOURCES address.cc alarm.cc certificates.cc client.cc dialer.cc endpoint.cc frame_allocator.cc grpc_call.cc
          grpc_framing.cc gzip.cc http1.cc http1_server.cc http2_client.cc http2_request.cc http2_server.cc
          http2_stream.cc http_exchange.cc loop.cc origin_guard.cc peer_frame.cc peer_links.cc peer_sender.cc
          request_fields.cc request_head.cc request_queue.cc server.cc tcp.cc tcp_listener.cc timer_heap.cc tls.cc
          tls_socket.cc unix_socket.cc
  DEPENDS conclave_base conclave_env)
target_compile_definitions(conclave_net PRIVATE ASIO_STANDALONE ASIO_NO_DEPRECATED)
target_link_libraries(conclave_net PUBLIC ${NGHTTP2} Threads::Threads
                      PRIVATE OpenSSL::SSL OpenSSL::Crypto ZLIB::ZLIB)
# Instrumented and not optimised, the tests that move megabytes would run into their time limits.
if(CONCLAVE_SANITIZE)
  set(cpu_bound CPU_BOUND)
endif()
conclave_test(net_test ${cpu_bound}
  SOURCES address_test.cc alarm_test.cc connections_test.cc dialer_test.cc frame_allocator_test.cc grpc_framing_test.cc
          gzip_test.cc http1_test.cc http2_hostile_test.cc http2_request_test.cc identity_test.cc keep_alive_test.cc
          loop_test.cc origin_guard_test.cc peer_links_test.cc request_fields_test.cc server_test.cc tls_links_test.cc
          tls_test.cc
  DEPENDS conclave_net)
