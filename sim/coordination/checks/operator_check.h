// Checks operator actions (sim/coordination/session_operator.h) against the committed history. Sessions are killed,
// claims are force-released and releases are requested only as an operator asked. A client that loses a claim by force
// must be told so, with the operator's reason.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "client/core/session_core.h"
#include "sim/node/node_check.h"

namespace conclave::sim {

class OperatorCheck {
 public:
  explicit OperatorCheck(NodeCheck& check) : check_(check) {}

  // --- Operator requests. Each may take effect at any later time, or never.
  void note_kill_request(int64_t session) { kill_requests_.insert(session); }
  void note_force_request(const std::string& name, int64_t token, const std::string& reason) {
    force_requests_[{name, token}].insert(reason);
  }
  void note_request(const std::string& name, const std::string& note) { release_requests_.insert({name, note}); }

  // Checks the next committed command.
  void on_command(const NodeCheck::AppliedCommand& command);
  // Returns whether the last command killed sessions before they expired.
  [[nodiscard]] bool was_last_command_kill() const { return was_last_command_kill_; }
  [[nodiscard]] bool is_force_requested(const std::string& name, int64_t token) const {
    return force_requests_.contains({name, token});
  }

  // --- Notifications received by clients
  void check_claim_lost(int64_t session, const client::ClaimLost& lost);
  void check_release_request(int64_t session, const client::ReleaseWanted& wanted);

  [[nodiscard]] uint64_t killed_session_count() const { return killed_session_count_; }
  [[nodiscard]] uint64_t forced() const { return forced_release_reasons_.size(); }
  [[nodiscard]] uint64_t force_notification_count() const { return force_notification_count_; }

 private:
  using Claim = std::pair<std::string, int64_t>;  // (name, token)

  NodeCheck& check_;
  std::set<int64_t> kill_requests_;
  std::map<Claim, std::set<std::string>> force_requests_;  // the reasons given in the requests for each claim
  std::set<std::pair<std::string, std::string>> release_requests_;
  std::map<Claim, std::string> forced_release_reasons_;                // force-released claims and their reasons
  std::set<std::pair<Claim, std::string>> recorded_release_requests_;  // committed release requests and their notes
  bool was_last_command_kill_ = false;
  uint64_t killed_session_count_ = 0;
  uint64_t force_notification_count_ = 0;
};

}  // namespace conclave::sim
