// How long a follower waits for one large frame of its leader.
//
// Heartbeats queue behind that frame, so no renewal is confirmed meanwhile. If only this leader's links are narrow,
// another leader is the cure. If all links are, giving up would let no large write through. So the wait is short at
// first, and grows each time that it was too short.
#pragma once

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/time.h"

namespace conclave::raft {

class FrameTimeout {
 public:
  // Returns whether these bytes of an unfinished frame still count as a sign of life.
  [[nodiscard]] bool on_bytes(Instant now) {
    if (now - std::exchange(last_bytes_at_, now) > kMemory) timeout_ = kTimeoutMin;
    has_run_out_ = now - last_message_at_ > timeout_;
    return !has_run_out_;
  }

  void on_message(Instant now, bool had_lost_leader) {
    last_message_at_ = now;
    if (std::exchange(has_run_out_, false) && had_lost_leader) timeout_ = std::min(4 * timeout_, kMemory);
  }

 private:
  // Together with an election, this is less than a holder with a TTL of 10 s can wait.
  static constexpr Duration kTimeoutMin = std::chrono::milliseconds(1200);
  static constexpr Duration kMemory = std::chrono::minutes(5);

  Duration timeout_ = kTimeoutMin;
  Instant last_message_at_;
  Instant last_bytes_at_;
  bool has_run_out_ = false;
};

}  // namespace conclave::raft
