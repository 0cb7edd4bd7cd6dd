// The two values through which SessionCore communicates with its parts, SessionOperations and ObservedElections.
#pragma once

#include <cstdint>
#include <vector>

#include "client/session_core.h"

namespace conclave::client {

// SessionCore writes the status, and its parts only read it.
struct SessionStatus {
  int64_t id = 0;
  SessionState state = SessionState::kOpening;
  bool attached = false;  // The server has accepted the session on the current stream.

  [[nodiscard]] bool has_ended() const { return state == SessionState::kExpired || state == SessionState::kClosed; }
};

// All parts append to the same outbox, which keeps their requests and events in order.
struct SessionOutbox {
  std::vector<v1::SessionRequest> requests;
  std::vector<SessionEvent> events;
};

}  // namespace conclave::client
