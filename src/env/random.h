#pragma once

#include <cstdint>

namespace conclave::env {

// A thread-safe source of unpredictable numbers for seeds, ids and secrets.
class Random {
 public:
  virtual ~Random() = default;
  [[nodiscard]] virtual uint64_t next() = 0;
};

}  // namespace conclave::env
