#include "tests/consensus/search/explorer.h"

#include <algorithm>
#include <bit>
#include <utility>

namespace conclave::search {
namespace {

constexpr size_t kStepsMax = 300;
constexpr size_t kAddedStepsMax = 50;
constexpr size_t kMessagesInFlightMax = 60;
// The bound on terms starts low, so that short histories are searched well, and rises by one whenever the number of
// runs has doubled from this one.
constexpr uint64_t kFirstTermsMax = 3;
constexpr uint64_t kRunsAtFirstBound = 8000;
// The last weight is that of let_some_servers_talk().
constexpr size_t kTalk = kKinds;

Step step_for(Kind kind, const raft::Message& message) {
  return {.kind = kind,
          .server = static_cast<uint8_t>(message.header.from.value()),
          .other = static_cast<uint8_t>(message.header.to.value()),
          .choice = type_of(message)};
}

}  // namespace

size_t Explorer::states() const {
  size_t count = 0;
  for (const Archive& archive : archives_) count += archive.states.size();
  return count;
}

std::string Explorer::run_once() {
  ++runs_;
  choose_beginning();
  schedule_.ending = draw_ending();
  Run run(theme_, nullptr);
  for (const Step& step : schedule_.steps) run.take(step);
  steps_max_ = std::min(kStepsMax, kept_steps_ + random_.between(1, kAddedStepsMax));
  views_ = views_of(run);
  has_found_new_state_ = is_done_ = false;
  const Weights weights = draw_weights();
  // Many steps are impossible when they are drawn.
  for (size_t tries = 0; !is_done_ && tries < 10 * kAddedStepsMax; ++tries) {
    const size_t kind = random_.weighted(weights);
    if (kind == kTalk) {
      let_some_servers_talk(run);
    } else {
      take_random_step(run, static_cast<Kind>(kind));
    }
  }
  // The ending costs more than the rest of the run.
  if (has_found_new_state_ || random_.chance(1, 4)) run.finish(schedule_.ending);
  return run.violation();
}

void Explorer::choose_beginning() {
  schedule_.steps.clear();
  node_ = 0;
  std::vector<State>& states = archives_[random_.below(kViews)].states;
  if (!states.empty() && !random_.chance(1, 50)) {
    // The best of a few random states: one that is rare, and quick to reach.
    const auto cost = [](const State& state) { return uint64_t{state.visits + 2} * (state.length + 10); };
    State* best = &states[random_.below(states.size())];
    for (int i = 0; i < 3; ++i) {
      State& other = states[random_.below(states.size())];
      if (cost(other) < cost(*best)) best = &other;
    }
    ++best->visits;
    node_ = best->node;
  }
  for (uint32_t at = node_; at != 0; at = nodes_[at].parent) schedule_.steps.push_back(nodes_[at].step);
  std::ranges::reverse(schedule_.steps);
  kept_steps_ = schedule_.steps.size();
}

Ending Explorer::draw_ending() {
  Ending ending{.compacts_logs = theme_.has_snapshots && random_.chance(1, 3), .loses_messages = random_.coin()};
  // Changes of members can leave a majority among fewer than half of the servers.
  const uint64_t down_max = theme_.has_member_changes ? theme_.servers - 2 : (theme_.servers - 1) / 2;
  for (uint64_t count = random_.chance(1, 4) ? 0 : random_.between(1, down_max); count > 0; --count) {
    ending.down |= static_cast<uint8_t>(1 << any_server());
  }
  while (theme_.ends_as_star && (ending.centre == 0 || (ending.down >> ending.centre & 1) != 0)) {
    ending.centre = any_server();
  }
  return ending;
}

// Each run leaves out some kinds of step, because one kind often keeps another from having an effect.
Explorer::Weights Explorer::draw_weights() {
  Weights weights{};
  const auto always = [&](Kind kind, uint32_t weight) { weights[static_cast<size_t>(kind)] = weight; };
  const auto mostly = [&](Kind kind, uint32_t weight, bool is_in_theme = true) {
    if (is_in_theme && random_.chance(2, 3)) always(kind, weight);
  };
  weights[kTalk] = 30;
  always(Kind::kTick, 20);
  always(Kind::kRestart, 12);
  always(Kind::kHeal, 6);
  mostly(Kind::kDeliver, 15);
  mostly(Kind::kDropRoute, 4);
  mostly(Kind::kDropAll, 5);
  mostly(Kind::kAdvance, 2);
  mostly(Kind::kIsolate, 2);
  mostly(Kind::kLinkBroken, 8);
  mostly(Kind::kLinkUp, 1);
  mostly(Kind::kPropose, 8);
  mostly(Kind::kCrash, 4);
  mostly(Kind::kRead, 6, theme_.has_reads);
  mostly(Kind::kTransfer, 6, theme_.has_reads);
  mostly(Kind::kDuplicate, 3, theme_.has_reads);
  mostly(Kind::kStopDisk, 2, theme_.has_slow_disks);
  mostly(Kind::kFinishWrite, 8, theme_.has_slow_disks);
  mostly(Kind::kStartDisk, 6, theme_.has_slow_disks);
  mostly(Kind::kSnapshot, 5, theme_.has_snapshots);
  mostly(Kind::kStopSnapshots, 1, theme_.has_snapshots);
  mostly(Kind::kStartSnapshots, 5, theme_.has_snapshots);
  mostly(Kind::kDamage, 20, theme_.has_holes);
  mostly(Kind::kChangeMembers, 15, theme_.has_member_changes);
  mostly(Kind::kWipe, 6, theme_.has_wipes);
  mostly(Kind::kRollBack, 20, theme_.has_rollbacks);
  return weights;
}

void Explorer::take_random_step(Run& run, Kind kind) {
  raft::Cluster& cluster = run.cluster();
  if (kind == Kind::kDeliver || kind == Kind::kDuplicate || kind == Kind::kDropRoute) {
    if (cluster.in_flight().empty()) return;
    Step step = step_for(kind, cluster.in_flight()[random_.below(cluster.in_flight().size())].message());
    step.is_newest = random_.chance(1, 4);
    return take(run, step);
  }
  Step step{
      .kind = kind, .server = any_server(), .other = any_server(), .choice = static_cast<uint8_t>(random_.below(6))};
  // For a follower, the link that matters is the one to its leader.
  if (kind == Kind::kLinkBroken && cluster.up(step.server) && random_.chance(3, 4)) {
    const NodeId leader = cluster.raft(step.server).leader();
    if (leader.is_set() && leader != NodeId(step.server)) step.other = static_cast<uint8_t>(leader.value());
  }
  take(run, step);
}

// An election or a repair takes several messages in the right order, which single random deliveries rarely bring about.
void Explorer::let_some_servers_talk(Run& run) {
  const auto& in_flight = run.cluster().in_flight();
  const uint8_t first = any_server();
  uint32_t group = 1U << first;
  for (uint64_t count = random_.between(1, theme_.servers - 1); count > 0; --count) group |= 1U << any_server();
  // Sometimes all servers talk, but only messages of one type get through.
  const bool has_one_type = !in_flight.empty() && random_.chance(1, 4);
  const uint8_t type = has_one_type ? type_of(in_flight[random_.below(in_flight.size())].message()) : 0;
  const auto gets_through = [&](const raft::Message& message) {
    if (has_one_type) return type_of(message) == type;
    return (group >> message.header.from.value() & group >> message.header.to.value() & 1) != 0;
  };
  if (!has_one_type && random_.coin()) take(run, {.kind = Kind::kTick, .server = first});
  for (uint64_t count = random_.between(1, 6 * std::popcount(group)); count > 0 && !is_done_; --count) {
    const auto next = std::ranges::find_if(in_flight, gets_through, &raft::OwnedMessage::message);
    if (next == in_flight.end()) return;
    take(run, step_for(Kind::kDeliver, next->message()));
  }
}

void Explorer::take(Run& run, const Step& step) {
  // The step is listed first, in case it fails an assertion.
  schedule_.steps.push_back(step);
  if (!run.take(step)) return schedule_.steps.pop_back();
  is_done_ = run.is_over() || !is_within_bounds(run);
  if (!is_done_) keep_if_new(run);
  is_done_ = is_done_ || schedule_.steps.size() >= steps_max_;
}

bool Explorer::is_within_bounds(Run& run) const {
  raft::Cluster& cluster = run.cluster();
  const uint64_t terms_max = kFirstTermsMax + std::bit_width(runs_ / kRunsAtFirstBound);
  // Adding a voter takes up to four entries, and readmitting one takes two.
  const uint64_t entries_max = terms_max + (theme_.has_member_changes ? 7 : theme_.has_rollbacks ? 2 : 0);
  for (uint64_t id = 1; cluster.has(id); ++id) {
    if (!cluster.up(id)) continue;
    const raft::Raft& raft = cluster.raft(id);
    if (raft.term().value() > terms_max || raft.log().last_index().value() > entries_max) return false;
  }
  return cluster.in_flight().size() <= kMessagesInFlightMax;
}

void Explorer::keep_if_new(Run& run) {
  const std::array<uint64_t, kViews> views = views_of(run);
  const auto length = static_cast<uint32_t>(schedule_.steps.size());
  for (size_t view = 0; view < kViews; ++view) {
    if (std::exchange(views_[view], views[view]) == views[view]) continue;
    Archive& archive = archives_[view];
    const auto [found, is_new] = archive.index_by_hash.try_emplace(views[view], archive.states.size());
    if (is_new) archive.states.emplace_back();
    State& state = archive.states[found->second];
    if (!is_new) ++state.visits;
    if (!is_new && length >= state.length) continue;
    for (; kept_steps_ < length; ++kept_steps_) {
      nodes_.push_back({.parent = node_, .step = schedule_.steps[kept_steps_]});
      node_ = static_cast<uint32_t>(nodes_.size() - 1);
    }
    state.node = node_;
    state.length = length;
    has_found_new_state_ = has_found_new_state_ || is_new;
    // Sometimes the run ends right here, because further steps may undo what would keep the cluster stuck.
    if (is_new && random_.chance(1, 4)) is_done_ = true;
  }
}

}  // namespace conclave::search
