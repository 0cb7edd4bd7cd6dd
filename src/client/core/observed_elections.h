// ObservedElections tracks the elections that one session observes. It subscribes again after a reconnect, and drops
// notifications that repeat a leader it has already reported.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "client/core/session_outbox.h"

namespace conclave::client {

class ObservedElections {
 public:
  ObservedElections(const SessionStatus& session, SessionOutbox& outbox) : session_status_(session), outbox_(outbox) {}

  void observe(const std::string& name, bool candidates);
  void stop_observing(const std::string& name);
  void resubscribe();
  void on_leadership(const v1::Leadership& leadership);

 private:
  struct Subscription {
    int64_t token = 0;
    int64_t revision = 0;
    bool awaits_first_response = false;
    bool wants_candidates = false;
  };

  const SessionStatus& session_status_;
  SessionOutbox& outbox_;
  std::map<std::string, Subscription> subscriptions_;
};

}  // namespace conclave::client
