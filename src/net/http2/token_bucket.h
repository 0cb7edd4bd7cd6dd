// TokenBucket limits how often a client may do something that costs the server more than the client.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/time.h"

namespace conclave::net {

class TokenBucket {
 public:
  TokenBucket(int64_t burst, int64_t per_second) : burst_(burst), per_second_(per_second), tokens_(burst) {}

  // Returns false if the bucket is overdrawn.
  [[nodiscard]] bool spend(Instant now, int64_t amount = 1) {
    if (tokens_ < burst_) refill(now);
    if (tokens_ == burst_) refilled_at_ = now;
    tokens_ -= amount;
    return tokens_ >= 0;
  }
  void refill_fully() { tokens_ = burst_; }

 private:
  void refill(Instant now) {
    const int64_t gained =
        std::min<int64_t>((now - refilled_at_) / std::chrono::milliseconds(1), 1'000'000) * per_second_ / 1000;
    if (gained <= 0) return;
    tokens_ = std::min(burst_, tokens_ + gained);
    refilled_at_ = now;
  }

  int64_t burst_;
  int64_t per_second_;
  int64_t tokens_;
  Instant refilled_at_{};
};

}  // namespace conclave::net
