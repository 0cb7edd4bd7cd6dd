// HeldClaims indexes the locks, terms and memberships that the application holds through one session, and notifies them
// when they are lost. It is used on the client's thread.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "client/core/session_core.h"
#include "client/session/held_state.h"

namespace conclave::client {

class HeldClaims {
 public:
  void add(const std::shared_ptr<HeldState>& held);
  void erase(const std::string& name) { by_name_.erase(name); }
  // Returns null if nothing is held under that name.
  [[nodiscard]] std::shared_ptr<HeldState> find(const std::string& name) const;

  void on_lost(const ClaimLost& lost);
  void on_jeopardy();
  void end_all(HeldState::EndCause how, const std::string& reason, const std::string& message);

 private:
  std::map<std::string, std::weak_ptr<HeldState>> by_name_;
};

}  // namespace conclave::client
