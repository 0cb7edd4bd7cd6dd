// StateChangeLogger logs the events that operators search for after an incident: leader changes, alarms, installed
// snapshots, replication lag, replaced voters and permits to stop.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "api/admission/alarms.h"
#include "node/replica.h"

namespace conclave::server {

class StateChangeLogger {
 public:
  // `name_of` returns the name of a member.
  explicit StateChangeLogger(std::function<std::string(NodeId)> name_of) : name_of_(std::move(name_of)) {}

  // Logs everything that has changed since the previous call.
  void poll(Instant now, const node::Replica& replica, const raft::Status& role, const std::vector<api::Alarm>& alarms);

 private:
  void log_leader_change(const raft::Status& role, NodeId self);
  void log_alarm_changes(const std::vector<api::Alarm>& alarms);
  void log_upkeep(const node::Replica& replica);
  void log_floor(Instant now, const node::Replica& replica);

  std::function<std::string(NodeId)> name_of_;
  NodeId leader_;
  Term term_;
  std::vector<api::Alarm> alarms_;
  uint64_t snapshots_installed_ = 0;
  bool is_lagging_ = false;
  bool is_stalled_ = false;
  bool has_lost_snapshot_ = false;
  bool has_logged_rollback_ = false;
  bool has_logged_rise_ = false;
  bool has_logged_low_level_ = false;
  std::optional<node::UpkeepRecord> upkeep_;
};

}  // namespace conclave::server
