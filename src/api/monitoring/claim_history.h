// Follows the ends of claims for operators: it notes when a lock passes to a waiter, and logs holders that expired.
#pragma once

#include "api/call/context.h"

namespace conclave::api {

class ClaimHistory {
 public:
  explicit ClaimHistory(Context& context) : context_(context) {}

  // Call this after each applied entry.
  void on_applied();
  void before_state_replaced();
  void turn_end(Instant now);

 private:
  void log_expired_owner(ByteView name, const keyspace::Version& claim);

  Context& context_;
  bool has_missed_events_ = false;
  // After the loss of its leader, the server cannot tell before this time whether it has missed entries.
  Instant uncertain_until_{};
  Instant log_window_ends_at_{};
  uint32_t lines_in_log_window_ = 0;
};

}  // namespace conclave::api
