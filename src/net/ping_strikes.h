// PingStrikes enforces gRPC's policy on client pings. A ping is a strike if it comes sooner than min_time after the
// previous one, or sooner than two hours when no stream is open. The third strike closes the connection. Sending a
// response clears the strikes, because clients ping after each response to estimate bandwidth.
#pragma once

#include <algorithm>

#include "base/time.h"

namespace conclave::net {

class PingStrikes {
 public:
  static constexpr int kStrikesMax = 2;
  static constexpr Duration kIntervalWithoutStreams = std::chrono::hours(2);

  explicit PingStrikes(Duration min_time) : min_time_(min_time) {}

  // Records a ping. Returns false if the client has too many strikes.
  [[nodiscard]] bool allows(Instant now, bool has_streams) {
    const Duration apart = has_streams ? min_time_ : std::max(min_time_, kIntervalWithoutStreams);
    if (has_last_ping_ && now - last_ping_ < apart) ++strikes_;
    has_last_ping_ = true;
    last_ping_ = now;
    return strikes_ <= kStrikesMax;
  }
  // Called when headers or data are sent. The next ping is never a strike.
  void reset() {
    strikes_ = 0;
    has_last_ping_ = false;
  }

 private:
  Duration min_time_;
  Instant last_ping_{};
  bool has_last_ping_ = false;
  int strikes_ = 0;
};

}  // namespace conclave::net
