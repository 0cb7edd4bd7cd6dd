// PingStrikes enforces gRPC's policy on client pings. A ping is a strike if it comes sooner than
// min_client_ping_interval after the previous one, or sooner than two hours when no stream is open. The third strike
// closes the connection. Sending a response clears the strikes, because clients ping after each response to estimate
// bandwidth.
#pragma once

#include <algorithm>

#include "base/time.h"

namespace conclave::net {

class PingStrikes {
 public:
  static constexpr int kStrikesMax = 2;
  static constexpr Duration kIntervalWithoutStreams = std::chrono::hours(2);

  explicit PingStrikes(Duration min_client_ping_interval) : min_ping_interval_(min_client_ping_interval) {}

  // Records a ping. Returns false if the client has too many strikes.
  [[nodiscard]] bool record_ping(Instant now, bool has_streams) {
    const Duration apart = has_streams ? min_ping_interval_ : std::max(min_ping_interval_, kIntervalWithoutStreams);
    if (has_last_ping_ && now - last_ping_at_ < apart) ++strike_count_;
    has_last_ping_ = true;
    last_ping_at_ = now;
    return strike_count_ <= kStrikesMax;
  }
  // Called when headers or data are sent. The next ping is never a strike.
  void reset() {
    strike_count_ = 0;
    has_last_ping_ = false;
  }

 private:
  Duration min_ping_interval_;
  Instant last_ping_at_{};
  bool has_last_ping_ = false;
  int strike_count_ = 0;
};

}  // namespace conclave::net
