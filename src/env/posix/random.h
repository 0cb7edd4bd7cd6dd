#pragma once

#include "env/random.h"

namespace conclave::env {

// Reads from the kernel's generator with getrandom(2).
class PosixRandom final : public Random {
 public:
  [[nodiscard]] uint64_t next() override;
};

}  // namespace conclave::env
