// The status and the outbox that SessionCore shares with its components, SessionOperations and ObservedElections.
#pragma once

#include <cstdint>
#include <vector>

#include "client/core/session_core.h"

namespace conclave::client {

// SessionCore writes this status. SessionOperations and ObservedElections only read it.
struct SessionStatus {
  int64_t id = 0;
  SessionState state = SessionState::kOpening;
  bool attached = false;  // The server has accepted the session on the current stream.

  [[nodiscard]] bool has_ended() const { return state == SessionState::kExpired || state == SessionState::kClosed; }
};

// SessionCore and its components all append to one outbox, which keeps their requests and events in order.
struct SessionOutbox {
  std::vector<v1::SessionRequest> requests;
  std::vector<SessionEvent> events;
};

}  // namespace conclave::client
