// A port for a test that must know it before it listens, or that stops listening and goes on. Others listen on port 0.
//
// It lies below the ports that the kernel hands out, and a lock keeps all other tests from choosing it until this
// process ends. free_ports() in tests/harness/cluster.py takes the same locks.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstddef>
#include <cstdint>
#include <random>
#include <string>

#include "base/assert.h"

namespace conclave::net {

inline constexpr uint16_t kTestPortFirst = 12'000;
inline constexpr uint16_t kTestPortEnd = 24'000;

[[nodiscard]] inline uint16_t test_port() {
  const auto binds = [](int socket, const void* address, size_t size) {
    return bind(socket, static_cast<const sockaddr*>(address), static_cast<socklen_t>(size)) == 0;
  };
  std::random_device random;
  for (int attempt = 0;; ++attempt) {
    ASSERT_MSG(attempt < 2000, "no port from {} on is free", kTestPortFirst);
    const auto port = static_cast<uint16_t>(kTestPortFirst + (random() % (kTestPortEnd - kTestPortFirst)));
    sockaddr_un name{.sun_family = AF_UNIX, .sun_path = {}};
    const size_t length =
        ("conclave-test-port-" + std::to_string(port)).copy(&name.sun_path[1], sizeof(name.sun_path) - 1);
    const sockaddr_in address{
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}, .sin_zero = {}};
    const int lock = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const int probe = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    // The lock comes first, because a probe would take the port from its owner for a moment.
    const bool is_ours =
        binds(lock, &name, offsetof(sockaddr_un, sun_path) + 1 + length) && binds(probe, &address, sizeof(address));
    close(probe);
    if (is_ours) return port;
    close(lock);
  }
}

}  // namespace conclave::net
