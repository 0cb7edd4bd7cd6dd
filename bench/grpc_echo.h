// The baseline for bench_rpc: an echo service implemented with each of gRPC C++'s three server APIs.
#pragma once

#include <cstdint>
#include <functional>

namespace conclave::bench {

enum class GrpcServerApi : uint8_t {
  kAsync,     // a completion queue and one thread that serves it
  kCallback,  // callbacks on gRPC's threads
  kSync,      // blocking handlers, with one thread per call in flight
};

// Serves forever on a free port of 127.0.0.1, which is passed to `listening`.
[[noreturn]] void serve_grpc_echo(GrpcServerApi way, const std::function<void(uint16_t port)>& listening);

}  // namespace conclave::bench
