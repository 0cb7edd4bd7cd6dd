// Checks for waste at the end of a run:
// - A cluster with nothing to do writes nothing but the ticks of its clock, and those only while a timer is pending.
// - Once the users have deleted their keys, sessions, queues and pools, the state equals that of a new cluster.
#pragma once

#include <map>
#include <set>
#include <string>

#include "sim/node/node_check.h"

namespace conclave::sim {

class IdleCheck final : public NodeCheck::Observer {
 public:
  // Registers itself as an observer of `check`, which must outlive the run.
  explicit IdleCheck(NodeCheck& check) { check.add_observer(*this); }

  void on_command(const NodeCheck::AppliedCommand& command) override;
  void on_event(int64_t revision, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId, bool) override {}

  // Describes the last write of the servers, or returns "" if they have been quiet for a while.
  [[nodiscard]] std::string describe_activity(Instant now) const;
  // Describes a key or record that a new cluster does not have, or returns "". The key-value clients' keys may stay.
  [[nodiscard]] std::string describe_leftover() const;
  [[nodiscard]] const std::set<std::string>& keys() const { return keys_; }
  [[nodiscard]] const std::map<std::string, std::string, std::less<>>& records() const { return records_; }
  // Returns "" if the record does not exist.
  [[nodiscard]] std::string record(std::string_view key) const;

 private:
  [[nodiscard]] bool is_needed_tick(const NodeCheck::AppliedCommand& command) const;

  std::set<std::string> keys_;
  std::map<std::string, std::string, std::less<>> records_;
  Instant last_tick_at_{};
  Instant last_write_at_{};
  LogIndex last_write_index_;
};

}  // namespace conclave::sim
