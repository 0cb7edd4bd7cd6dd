#include "node/settings/cluster_settings.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "base/mark.h"
#include "node/common/features.h"
#include "node/settings/settings.h"

namespace conclave::node {

ClusterSettings::ClusterSettings(const ReplicaContext& context, RaftDriver& driver, AppliedState& state)
    : driver_(driver), state_(state), options_(context.options), host_(context.host), raft_(driver.raft()) {}

// A hold keeps the way back to the previous release open, and that release supports the floor.
bool ClusterSettings::may_raise() const {
  if (!state_.has_applied_own_term() || state_.feature_level() >= options_.feature_level_max) return false;
  return state_.is_below_floor() || !is_feature_level_held(state_.keyspace());
}

Instant ClusterSettings::next_deadline() const {
  if (!may_raise()) return kNever;
  if (query_term_ != raft_.term() || queried_at_ == Instant::min()) return Instant::min();
  return queried_at_ + options_.forward_retry_interval;
}

void ClusterSettings::reload(Instant now) {
  const std::optional<uint64_t> level = node::feature_level(state_.keyspace());
  if (level > state_.feature_level()) {
    state_.set_feature_level(*level);
    queried_at_ = Instant::min();  // After the floor, the next level need not wait.
  }
  if (!level || *level > options_.feature_level_max) host_.on_unsupported_feature_level(level.value_or(0));
  if (const Duration timeout = election_timeout_setting(state_.keyspace()); timeout != election_timeout_) {
    election_timeout_ = timeout;
    driver_.step(now, raft::ElectionTimeoutSetting{.timeout = timeout});
  }
  const bool clock_lease = node::clock_lease_reads(state_.keyspace());
  if (clock_lease == clock_lease_reads_) return;
  clock_lease_reads_ = clock_lease;
  driver_.step(now, raft::ClockLeaseSetting{.enabled = clock_lease});
}

void ClusterSettings::raise_feature_level(Instant now) {
  const Term term = raft_.term();
  if (!may_raise()) return;
  if (query_term_ != term) {
    query_term_ = term;
    peer_feature_levels_.clear();
    queried_at_ = Instant::min();
    first_queried_at_ = now;
  }
  // A member that has only now begun to answer may have missed the query. It is about to pass its health checks, and
  // a script that has waited for those would find the upgraded cluster without its features.
  const bool is_new = state_.feature_level() == 1 && state_.keyspace().revision() == Revision(1);
  const auto responding = std::ranges::count_if(raft_.peers(), &raft::Peer::has_responded);
  if (std::exchange(responding_peers_, responding) != responding && (is_new || !state_.is_below_floor()))
    queried_at_ = Instant::min();
  if (queried_at_ != Instant::min() && now < queried_at_ + options_.forward_retry_interval) return;
  queried_at_ = now;
  // A new cluster waits a moment for the answers, so that its first request already meets the rules of the highest
  // level.
  const bool has_waited = now >= first_queried_at_ + options_.forward_retry_interval;
  if (state_.is_below_floor() && (!is_new || has_waited)) {
    // Asking would keep the cluster from serving while a voter is missing. No server that lacks the floor gets a link.
    if (!is_new) raised_from_ = state_.feature_level();
    return propose_level(now, state_.feature_level_min());
  }
  const std::optional<uint64_t> level = level_of_all_members();
  if (level && *level > state_.feature_level()) propose_level(now, std::max(*level, state_.feature_level_min()));
}

std::optional<uint64_t> ClusterSettings::level_of_all_members() {
  const Membership& membership = raft_.membership();
  uint64_t level = options_.feature_level_max;
  bool all_replied = true;
  for (const Member& member : membership.members()) {
    if (member.id == options_.raft.self) continue;
    const auto reported = peer_feature_levels_.find(member.id);
    if (reported != peer_feature_levels_.end()) {
      level = std::min(level, reported->second);
      continue;
    }
    all_replied = false;
    host_.send(member.id, env::Lane::kForward, encode(FeatureQuery{.term = raft_.term()}));
  }
  if (!all_replied) return std::nullopt;
  // Discard the replies and ask again next time, because a member can be upgraded or downgraded at any moment.
  peer_feature_levels_.clear();
  return level;
}

void ClusterSettings::propose_level(Instant now, uint64_t level) {
  const keyspace::Record* record = state_.keyspace().system_record(kFeatureLevelRecordKey);
  const std::string value = encode_feature_level(level);
  keyspace::InternalCommand command;
  command.guards.push_back({.kind = keyspace::Guard::Kind::kRecordVersion,
                            .key = kFeatureLevelRecordKey,
                            .number = record == nullptr ? 0 : record->last_write_index.value()});
  command.operations.push_back(
      {.kind = keyspace::InternalOperation::Kind::kRecordPut, .key = kFeatureLevelRecordKey, .value = value});
  std::string body;
  keyspace::encode(command, body);
  const SharedBytes bytes =
      keyspace::encode_command({.kind = keyspace::CommandKind::kInternal, .term = raft_.term()}, body);
  if (!driver_.propose_command(now, bytes)) return;
  REACHED(feature_level_raised);
}

void ClusterSettings::on(Instant, NodeId from, const FeatureQuery& frame) {
  if (frame.term != raft_.term() || from != raft_.leader()) return;
  host_.send(from, env::Lane::kForward, encode(FeatureReply{.term = frame.term, .level = options_.feature_level_max}));
}

void ClusterSettings::on(Instant, NodeId from, const FeatureReply& frame) {
  if (!driver_.is_leader() || frame.term != raft_.term() || query_term_ != frame.term) return;
  if (!raft_.membership().contains(from)) return;
  peer_feature_levels_[from] = frame.level;
  // Once all members have replied, evaluate the replies in this turn.
  const bool all_replied = std::ranges::all_of(raft_.membership().members(), [this](const Member& member) {
    return member.id == options_.raft.self || peer_feature_levels_.contains(member.id);
  });
  if (all_replied) queried_at_ = Instant::min();
}

}  // namespace conclave::node
