// A simulated operator who force-releases claims (immediately or after a grace period), requests releases and kills
// sessions. Each action is a separate call to a random server and may be interrupted at any point. Requests and results
// are reported to LayersCheck.
#pragma once

#include <string>

#include "base/random.h"
#include "sim/coordination/session_owner.h"

namespace conclave::sim {

class SessionOperator {
 public:
  SessionOperator(SessionContext& context, Random random) : context_(context), random_(random) {}
  SessionOperator(const SessionOperator&) = delete;
  SessionOperator& operator=(const SessionOperator&) = delete;

  // Performs a random action on the session of `owner`.
  void do_random_action(SessionOwner& owner);

 private:
  void kill_session(int64_t session);
  void request(const std::string& name);
  void force_release(const std::string& name, int64_t token);
  // Returns a text that is unique within the run.
  [[nodiscard]] std::string next_note();

  SessionContext& context_;
  Random random_;
  uint64_t note_counter_ = 0;
};

}  // namespace conclave::sim
