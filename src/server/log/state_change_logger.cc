#include "server/log/state_change_logger.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "api/call/health_failure.h"
#include "server/log/log.h"

namespace conclave::server {

void StateChangeLogger::log_leader_change(const raft::Status& role, NodeId self) {
  if (role.leader == leader_ && (!role.leader.is_set() || role.term == term_)) return;
  leader_ = role.leader;
  term_ = role.term;
  const std::string term = fmt::format("{}", role.term);
  if (role.leader.is_set()) {
    log_info("leader_changed", role.leader == self ? "this server leads" : "another server leads",
             {{"term", term}, {"leader", fmt::format("{:x}", role.leader.value())}, {"name", name_of_(role.leader)}});
  } else {
    log_warning("leader_lost", "no leader is known", {{"term", term}});
  }
}

void StateChangeLogger::log_alarm_changes(const std::vector<api::Alarm>& alarms) {
  if (alarms == alarms_) return;
  const auto tell = [](const std::vector<api::Alarm>& those, const std::vector<api::Alarm>& before, bool raised) {
    for (const api::Alarm& alarm : those) {
      if (std::ranges::find(before, alarm) != before.end()) continue;
      const LogFields fields = {{"kind", std::string(to_string(alarm.kind))},
                                {"member", fmt::format("{:x}", alarm.member.value())}};
      if (raised) {
        log_warning("alarm_raised", "an alarm was raised", fields);
      } else {
        log_info("alarm_cleared", "an alarm was cleared", fields);
      }
    }
  };
  tell(alarms, alarms_, true);
  tell(alarms_, alarms, false);
  alarms_ = alarms;
}

void StateChangeLogger::log_upkeep(const node::Replica& replica) {
  // A server that replays its log would report old events as new.
  if (!replica.has_caught_up()) return;
  const node::UpkeepRecord& now = replica.membership_controller().record();
  if (upkeep_ == now) return;
  const std::optional<node::UpkeepRecord> before = std::exchange(upkeep_, now);
  if (!before) return;
  if (now.swap_count > before->swap_count) {
    log_warning("voter_replaced", "a spare has replaced a voter that was down",
                {{"voter", name_of_(now.last_voter)}, {"spare", name_of_(now.last_spare)}});
  }
  for (const node::Replacement& replacement : before->replacements) {
    const NodeId voter = replacement.voter;
    if (!replacement.is_done || now.replacement_of(voter) != nullptr) continue;
    if (replica.is_spare(voter)) {
      log_info("replaced_voter_back", "a replaced voter is back, as a spare", {{"name", name_of_(voter)}});
    } else if (!replica.raft().membership().contains(voter)) {
      log_info("replaced_voter_removed", "a replaced voter was removed",
               {{"member", fmt::format("{:x}", voter.value())}});
    }
  }
  for (const node::StopPermit& permit : now.permits) {
    if (before->permit_of(permit.member) == nullptr)
      log_info("permit_granted", "a member may stop", {{"name", name_of_(permit.member)}});
  }
  for (const node::StopPermit& permit : before->permits) {
    if (now.permit_of(permit.member) == nullptr)
      log_info("permit_ended", "a member's permit to stop has ended", {{"name", name_of_(permit.member)}});
  }
}

void StateChangeLogger::log_floor(Instant now, const node::Replica& replica) {
  if (const auto from = replica.feature_level_raised_from(); from && !std::exchange(has_logged_rise_, true)) {
    log_warning("feature_level_raised",
                "raising the feature level, also if it is held: releases before 0.8 can no longer open this data",
                {{"from", fmt::format("{}", *from)}, {"to", fmt::format("{}", kFeatureLevelMin)}});
  }
  if (replica.is_stuck_below_floor(now) && !std::exchange(has_logged_low_level_, true)) {
    log_warning("feature_level_too_low", fmt::format("serving no clients, because {}", api::kBelowFloorReason),
                {{"feature_level", fmt::format("{}", replica.feature_level())}});
  }
}

void StateChangeLogger::poll(Instant now, const node::Replica& replica, const raft::Status& role,
                             const std::vector<api::Alarm>& alarms) {
  log_leader_change(role, replica.raft().options().self);
  log_alarm_changes(alarms);
  log_upkeep(replica);
  log_floor(now, replica);
  if (replica.raft().certainty() == StateCertainty::kRolledBack && !std::exchange(has_logged_rollback_, true)) {
    log_warning("data_rolled_back",
                "the data directory is older than what this server has acknowledged, so it does not vote until a "
                "leader re-admits it. If it has run on another directory meanwhile, keep that one");
  }
  const uint64_t installed = replica.counters().snapshots_installed;
  if (std::exchange(snapshots_installed_, installed) != installed) {
    log_info("snapshot_installed", "installed a snapshot from another server",
             {{"index", fmt::format("{}", replica.raft().snapshot().last.index)}});
  }
  const bool had_lost_snapshot = std::exchange(has_lost_snapshot_, replica.disk_budget().has_lost_snapshot());
  if (has_lost_snapshot_ && !had_lost_snapshot) {
    log_warning(
        "snapshot_lost",
        "the snapshot was deleted, and the disk has no room for another. Do not stop this server: free some space");
  }
  const bool was_stalled = std::exchange(is_stalled_, replica.is_stalled(now));
  if (is_stalled_ && !was_stalled) {
    log_warning("stalled", "this server cannot store, and has fallen behind; sending its clients to the other servers",
                {{"storage", std::string(to_string(replica.storage_state(now)))}});
  }
  const bool lags = replica.is_lagging(now);
  if (std::exchange(is_lagging_, lags) == lags) return;
  const LogFields at = {{"applied", fmt::format("{}", replica.applied())},
                        {"commit", fmt::format("{}", replica.raft().status().commit)}};
  if (lags) {
    log_warning("lag_began",
                "this server lags more than a second behind the leader; moving its sessions to other servers", at);
  } else {
    log_info("lag_ended", "this server has caught up with its leader", at);
  }
}

}  // namespace conclave::server
