// Checks how long an item waits after its worker was lost or has left for a restart. The pool's delay, its time to
// rejoin and the time for which the item is kept are never short, and end within their bound (service_time.h).
#pragma once

#include <functional>
#include <map>
#include <string>

#include "sim/coordination/checks/ownership_beliefs.h"
#include "sim/coordination/checks/service_time.h"
#include "sim/coordination/checks/settings_history.h"
#include "sim/node/node_check.h"

namespace conclave::sim {

class PoolDelayCheck {
 public:
  using Name = OwnershipBeliefs::Name;
  struct Options {
    bool unbounded_clock_drift = false;
    bool reloads_pools = false;  // ordinary entries make the servers load their pools again
  };
  PoolDelayCheck(NodeCheck& check, const Options& options) : check_(check), options_(options) {}

  void on_settings(LogIndex index, const std::string& pool, const std::string& json);
  // `keep` is zero if the worker was lost. `has_heir` says that a worker of the same name serves the pool.
  void on_item_freed(const NodeCheck::AppliedCommand& command, const Name& item, const std::string& worker,
                     Duration keep, bool has_heir);
  void on_item_deleted(const Name& item);
  void on_worker_joined(const Name& worker);
  void on_granted(Instant now, const Name& item, const std::string& worker);
  // Call this last for each command.
  void on_records(const NodeCheck::AppliedCommand& command);

  // `can_be_granted` says that the item is not held back, and that a worker has room for it.
  void check_delays_end(Instant now, const ServiceTime& service,
                        const std::function<bool(const Name&)>& can_be_granted);

 private:
  struct Wait {
    Instant began{};
    LogIndex began_at;
    std::string worker;
    Duration keep{};
    bool has_had_heir = false;
    bool was_deleted = false;
    // Once the servers have a record of the wait, one that restarts still knows the worker and the time left.
    bool is_recorded = false;
    bool needs_record = false;
    Instant grantable_since = kNever;
  };
  [[nodiscard]] std::pair<Duration, Duration> setting_range(const Name& item, const Wait& wait, std::string_view field);

  NodeCheck& check_;
  const Options options_;
  std::map<std::string, SettingsHistory> settings_;
  std::map<Name, Wait> waits_;
};

}  // namespace conclave::sim
