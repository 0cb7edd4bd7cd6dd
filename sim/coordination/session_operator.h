// A simulated operator who force-releases claims (immediately or after a grace period), requests releases and kills
// sessions. Each action is a separate call to a random server and may be interrupted at any point. Requests and results
// are reported to LayersCheck.
#pragma once

#include <functional>
#include <string>

#include "base/random.h"
#include "coordination/lock/owned_claim.h"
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
  struct ForcedRelease {
    std::string name;
    int64_t token = 0;
    std::string reason;
    bool now = false;
    bool is_abandoned = false;  // the call is cancelled during the grace period
  };

  void kill_session(int64_t session);
  void request(const std::string& name);
  void force_release(ForcedRelease force);
  void inspect_owner(const ForcedRelease& force, NodeServer& server, size_t node, const keyspace::View& view);
  void await_forced_release(const ForcedRelease& force, size_t node, const coordination::OwnedClaim& claim,
                            Duration time);
  void write_forced_release(const ForcedRelease& force, NodeServer& server, const coordination::OwnedClaim& claim);
  // Returns a text that is unique within the run.
  [[nodiscard]] std::string next_note();

  SessionContext& context_;
  Random random_;
  uint64_t note_counter_ = 0;
};

}  // namespace conclave::sim
