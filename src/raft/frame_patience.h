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

class FramePatience {
 public:
  // Returns whether these bytes of an unfinished frame still count as a sign of life.
  [[nodiscard]] bool on_bytes(Instant now) {
    if (now - std::exchange(last_bytes_at_, now) > kMemory) patience_ = kPatienceMin;
    has_run_out_ = now - last_message_at_ > patience_;
    return !has_run_out_;
  }

  void on_message(Instant now, bool had_lost_leader) {
    last_message_at_ = now;
    if (std::exchange(has_run_out_, false) && had_lost_leader) patience_ = std::min(4 * patience_, kMemory);
  }

 private:
  // Together with an election, this is less than a holder with a TTL of 10 s can wait.
  static constexpr Duration kPatienceMin = std::chrono::milliseconds(1200);
  static constexpr Duration kMemory = std::chrono::minutes(5);

  Duration patience_ = kPatienceMin;
  Instant last_message_at_;
  Instant last_bytes_at_;
  bool has_run_out_ = false;
};

}  // namespace conclave::raft
