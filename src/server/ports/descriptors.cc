#include "server/ports/descriptors.h"

#include <sys/resource.h>

#include <algorithm>
#include <filesystem>
#include <iterator>
#include <system_error>

namespace conclave::server {
namespace {

// This covers 64 incoming and 32 outgoing peer links and a few dozen log and snapshot files, doubled for safety.
constexpr uint64_t kReservedDescriptors = 256;
// An idle connection uses about 20 KiB, or twice that with TLS (bench_connections). Beyond this limit, memory runs out
// before descriptors do.
constexpr uint64_t kConnectionsMax = 100'000;

// Listing this many descriptors blocks the event loop for half a millisecond.
constexpr size_t kListedConnectionsMax = 1'000;

}  // namespace

uint64_t DescriptorCounter::count(size_t connections) {
  if (connections <= kListedConnectionsMax || other_descriptor_count_ == 0) {
    std::error_code error;
    const std::filesystem::directory_iterator listed("/proc/self/fd", error);
    if (error) return connections;
    // Subtract the descriptor that the listing itself uses.
    const auto open = static_cast<uint64_t>(std::distance(begin(listed), end(listed))) - 1;
    other_descriptor_count_ = open - std::min<uint64_t>(open, connections);
  }
  return other_descriptor_count_ + connections;
}

uint64_t raise_descriptor_limit() {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return 0;
  rlimit raised = limit;
  raised.rlim_cur = raised.rlim_max;
  return ::setrlimit(RLIMIT_NOFILE, &raised) == 0 ? raised.rlim_cur : limit.rlim_cur;
}

size_t connection_limit_for(uint64_t descriptors) {
  // With a very low limit, reserve only half, so that the server can still accept some clients.
  const uint64_t reserved = std::min(kReservedDescriptors, descriptors / 2);
  return std::clamp<uint64_t>(descriptors - reserved, 1, kConnectionsMax);
}

}  // namespace conclave::server
