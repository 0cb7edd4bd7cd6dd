#include "tests/consensus/search/run.h"

#include <algorithm>
#include <chrono>
#include <iterator>
#include <limits>

#include "raft/describe.h"
#include "raft/testing/progress.h"

namespace conclave::search {
namespace {

using raft::Message;

// One entry in each message keeps the logs apart for as long as possible.
raft::Options search_options() {
  return {.sole_voter_wait = std::chrono::milliseconds(1250), .entries_per_message_max = 1};
}

// The bounds of a run. Flaws need few faults, and each further one multiplies the states.
int times_allowed(Kind kind) {
  switch (kind) {
    case Kind::kRollBack:
      return 1;
    case Kind::kRead:
    case Kind::kDamage:
    case Kind::kWipe:
      return 2;
    case Kind::kPropose:
    case Kind::kDuplicate:
    case Kind::kTransfer:
    case Kind::kChangeMembers:
    case Kind::kSnapshot:
      return 3;
    case Kind::kCrash:
    case Kind::kAdvance:
      return 5;
    default:
      return std::numeric_limits<int>::max();
  }
}

// Returns the third word of the message's description, such as "append-reply". The first two are its route and term.
std::string type_name(const Message& message) {
  const std::string text = raft::describe(message);
  const size_t begin = text.find(' ', text.find(' ') + 1) + 1;
  return text.substr(begin, text.find(' ', begin) - begin);
}

}  // namespace

Run::Run(const Theme& theme, std::string* scenario)
    : theme_(theme), scenario_(scenario), cluster_(theme.voters, search_options()) {
  cluster_.set_observer({.before = [this](const raft::Raft& raft,
                                          const raft::Input& input) { rollback_.before_step(cluster_, raft, input); },
                         .after = [this](const raft::Raft& raft) { rollback_.after_step(cluster_, raft); }});
  say("servers {} entries=1", theme.voters);
  enable_clock_lease();
  if (theme.follows_votes) {
    begin_contested_election();
    return;
  }
  say("quiet elect 1");
  cluster_.elect(1);
  // An empty server learns the first members only from a snapshot.
  for (uint64_t id = 1; id <= theme.voters && (theme.has_wipes || theme.has_member_changes); ++id) {
    say("quiet snapshot {}", id);
    cluster_.snapshot(id);
  }
  for (uint64_t id = theme.voters + 1; id <= theme.servers; ++id) {
    say("quiet add-server {}", id);
    cluster_.add_server(id);
    start_disk(id);
  }
}

// Servers 1 and 3 become candidates in one term, which random steps rarely bring about.
void Run::begin_contested_election() {
  for (const uint8_t id : {uint8_t{1}, uint8_t{3}}) {
    take({.kind = Kind::kTick, .server = id});
    take({.kind = Kind::kDeliver, .server = id, .other = 2, .choice = kPreVoteType});
  }
  for (const uint8_t id : {uint8_t{1}, uint8_t{3}})
    take({.kind = Kind::kDeliver, .server = 2, .other = id, .choice = kPreVoteReplyType});
}

std::string Run::violation() const {
  if (is_excused()) return {};
  if (rollback_.stage() == Rollback::Stage::kOverlooked) return "a rollback goes unnoticed, although a peer reports it";
  return cluster_.violations().empty() ? missing_progress_ : cluster_.violations().front();
}

bool Run::take(const Step& step) {
  int& taken = taken_[static_cast<size_t>(step.kind)];
  if (taken >= times_allowed(step.kind)) return false;
  const bool is_taken = take_network_step(step) || take_request_step(step) || take_disk_step(step);
  taken += is_taken ? 1 : 0;
  return is_taken;
}

bool Run::move_message(const Step& step) {
  const Message* chosen = nullptr;
  for (const raft::OwnedMessage& flight : cluster_.in_flight()) {
    const Message& message = flight.message();
    if (message.header.from != NodeId(step.server) || message.header.to != NodeId(step.other)) continue;
    if (type_of(message) != step.choice) continue;
    chosen = &message;
    if (!step.is_newest) break;
  }
  if (chosen == nullptr) return false;
  if (scenario_ != nullptr) {
    const std::string route = fmt::format("{}->{}", step.server, step.other);
    const std::string type = type_name(*chosen);
    int skipped = 0;
    for (auto flight = cluster_.in_flight().begin(); &flight->message() != chosen; ++flight) {
      const std::string text = raft::describe(flight->message());
      skipped += text.contains(route) && text.contains(type) ? 1 : 0;
    }
    say("{} {} {}{}", step.kind == Kind::kDeliver ? "deliver" : "duplicate", route, type,
        skipped == 0 ? "" : fmt::format(" skip={}", skipped));
  }
  if (step.kind == Kind::kDuplicate) {
    cluster_.inject(raft::OwnedMessage::copy_of(*chosen));
    return true;
  }
  return cluster_.deliver_one([chosen](const Message& message) { return &message == chosen; });
}

bool Run::take_network_step(const Step& step) {
  const uint64_t id = step.server;
  switch (step.kind) {
    case Kind::kDeliver:
    case Kind::kDuplicate:
      return move_message(step);
    case Kind::kDropRoute:
      say("drop {}->{}", id, step.other);
      cluster_.drop([&](const Message& message) {
        return message.header.from == NodeId(id) && message.header.to == NodeId(step.other);
      });
      return true;
    case Kind::kDropAll:
      if (cluster_.in_flight().empty()) return false;
      drop_all();
      return true;
    case Kind::kTick:
      if (!cluster_.up(id) || cluster_.raft(id).next_deadline() == kNever) return false;
      say("tick {}", id);
      cluster_.fire_deadline(id);
      return true;
    case Kind::kAdvance: {
      // Either a heartbeat passes, or an election timeout.
      const std::chrono::milliseconds time(step.choice % 2 == 0 ? 100 : 1600);
      say("advance {}ms", time.count());
      cluster_.advance(time);
      return true;
    }
    case Kind::kIsolate:
      say("isolate {}", id);
      cluster_.isolate(id);
      return true;
    case Kind::kHeal:
      if (!cluster_.has_cut_links()) return false;
      heal();
      return true;
    case Kind::kLinkBroken:
      if (!cluster_.up(id) || id == step.other) return false;
      say("link-broken {} {}", id, step.other);
      cluster_.step(id, raft::LinkBroken{.peer = NodeId(step.other)});
      return true;
    case Kind::kLinkUp:
      if (!cluster_.up(id) || id == step.other) return false;
      link_up(id, step.other);
      return true;
    default:
      return false;
  }
}

bool Run::take_request_step(const Step& step) {
  const uint64_t id = step.server;
  const int number = taken_[static_cast<size_t>(step.kind)] + 1;
  switch (step.kind) {
    case Kind::kPropose:
      if (!leads(id)) return false;
      say("propose {} w{}", id, number);
      cluster_.propose(id, fmt::format("w{}", number));
      return true;
    case Kind::kRead:
      if (!cluster_.up(id) || !cluster_.raft(id).leader().is_set()) return false;
      say("read {} {}", id, number);
      cluster_.read(id, static_cast<uint64_t>(number));
      return true;
    case Kind::kTransfer:
      if (!leads(id) || id == step.other) return false;
      say("transfer {} {}", id, step.other);
      cluster_.step(id, raft::Transfer{.to = NodeId(step.other)});
      return true;
    case Kind::kChangeMembers:
      return change_members(step);
    default:
      return false;
  }
}

// Adds the other server, or else removes it or changes its role.
bool Run::change_members(const Step& step) {
  if (!leads(step.server)) return false;
  const raft::Raft& leader = cluster_.raft(step.server);
  if (leader.membership() != leader.membership_at(leader.commit()) || leader.membership().is_joint()) return false;
  const NodeId other(step.other);
  Membership target = leader.membership();
  const Member* const known = target.find(other);
  if (known != nullptr && step.choice % 3 != 0) {
    target.remove(other);
  } else {
    const bool gets_vote = known == nullptr || known->role == MemberRole::kLearner;
    target.set({.id = other, .role = gets_vote ? MemberRole::kPromotable : MemberRole::kLearner});
  }
  const auto list = [&](std::string_view key, MemberRole role) {
    std::string text;
    for (const Member& member : target.members()) {
      if (member.role == role) text += fmt::format("{}{}", text.empty() ? key : ",", member.id);
    }
    return text;
  };
  const std::string voters = list(" voters=", MemberRole::kVoter);
  if (voters.empty()) return false;
  say("members {}{}{}{}", step.server, voters, list(" learners=", MemberRole::kLearner),
      list(" promotable=", MemberRole::kPromotable));
  cluster_.step(step.server, raft::ProposeMembership{.target = target});
  if (!cluster_.server(step.server).disk_stopped) cluster_.start_disk(step.server);
  return true;
}

bool Run::take_disk_step(const Step& step) {
  const uint64_t id = step.server;
  const raft::Cluster::Server& server = cluster_.server(id);
  const bool is_up = cluster_.up(id);
  switch (step.kind) {
    case Kind::kCrash:
      if (is_up) crash(id);
      return is_up;
    case Kind::kRestart:
      if (!is_up) restart(id);
      return !is_up;
    case Kind::kStopDisk:
      if (server.disk_stopped) return false;
      say("stop-disk {}", id);
      cluster_.stop_disk(id);
      return true;
    case Kind::kFinishWrite:
      if (server.writes.empty()) return false;
      say("finish-write {}", id);
      cluster_.finish_oldest_write(id);
      return true;
    case Kind::kStartDisk:
      if (!server.disk_stopped) return false;
      start_disk(id);
      return true;
    case Kind::kSnapshot:
      return take_snapshot(id, step.choice % 2);
    case Kind::kStopSnapshots:
      if (server.snapshots_stopped) return false;
      say("stop-snapshots {}", id);
      cluster_.stop_snapshots(id);
      return true;
    case Kind::kStartSnapshots:
      if (!server.snapshots_stopped) return false;
      start_snapshots(id);
      return true;
    case Kind::kDamage: {
      const auto& entries = server.durable.entries;
      if (is_up || entries.empty()) return false;
      const LogIndex index = std::next(entries.rbegin(), step.choice % std::ssize(entries))->first;
      say("damage {} {}", id, index);
      cluster_.damage(id, index);
      return true;
    }
    case Kind::kWipe:
      if (is_up) return false;
      say("restart-empty {}", id);
      cluster_.wipe_disk(id);
      cluster_.restart(id);
      return true;
    case Kind::kRollBack: {
      // Mostly the last write is lost, and sometimes up to eight.
      const size_t writes = std::min<size_t>(size_t{1} << std::max(step.choice - 2, 0), server.finished_writes.size());
      if (is_up || writes == 0) return false;
      say("roll-back-disk {} writes={}", id, writes);
      cluster_.save_earlier_disk(id, writes);
      rollback_.begin(cluster_, id, writes);
      cluster_.roll_back_disk(id);
      return true;
    }
    default:
      return false;
  }
}

void Run::finish(const Ending& ending) {
  if (!is_over()) demand_progress(ending);
  if (rollback_.stage() == Rollback::Stage::kOverlooked) say("assert certainty {} rolled", rollback_.server());
}

void Run::demand_progress(const Ending& ending) {
  if (ending.loses_messages) drop_all();
  if (cluster_.has_cut_links()) heal();
  const auto stays_down = [&](uint64_t id) { return (ending.down >> id & 1) != 0; };
  for (uint64_t id = 1; cluster_.has(id); ++id) {
    if (stays_down(id) && cluster_.up(id)) crash(id);
    for (uint64_t other = 1; other < id; ++other) {
      if (ending.centre == 0 || ending.centre == id || ending.centre == other) continue;
      say("cut {} {}", id, other);
      cluster_.cut(id, other);
    }
  }
  for (uint64_t id = 1; cluster_.has(id); ++id) {
    if (stays_down(id)) continue;
    if (cluster_.server(id).disk_stopped) start_disk(id);
    if (cluster_.server(id).snapshots_stopped) start_snapshots(id);
    if (!cluster_.up(id)) restart(id);
    if (ending.compacts_logs) take_snapshot(id, 0);
  }
  // The network reports each link that has come back.
  for (uint64_t id = 1; cluster_.has(id); ++id) {
    for (uint64_t other = 1; cluster_.has(other); ++other) {
      if (!cluster_.are_connected(id, other)) continue;
      const auto& peers = cluster_.raft(id).peers();
      const auto peer = std::ranges::find(peers, NodeId(other), &raft::Peer::id);
      if (peer != peers.end() && peer->link_broken) link_up(id, other);
    }
  }
  say("assert progress");
  missing_progress_ = raft::demand_progress(cluster_);
}

bool Run::take_snapshot(uint64_t id, uint64_t keep) {
  if (!cluster_.up(id) || cluster_.server(id).applied <= cluster_.raft(id).snapshot().last.index) return false;
  say("snapshot {} keep={}", id, keep);
  cluster_.snapshot(id, keep);
  return true;
}

void Run::crash(uint64_t id) {
  say("crash {}", id);
  cluster_.crash(id);
  rollback_.on_crash(id);
}

void Run::restart(uint64_t id) {
  say("restart {}", id);
  cluster_.restart(id);
  enable_clock_lease();
}

void Run::start_disk(uint64_t id) {
  say("start-disk {}", id);
  cluster_.start_disk(id);
}

void Run::start_snapshots(uint64_t id) {
  say("start-snapshots {}", id);
  cluster_.start_snapshots(id);
}

void Run::link_up(uint64_t id, uint64_t peer) {
  say("link-up {} {}", id, peer);
  cluster_.step(id, raft::LinkUp{.peer = NodeId(peer)});
}

void Run::drop_all() {
  say("drop");
  cluster_.drop([](const Message&) { return true; });
}

void Run::heal() {
  say("heal");
  cluster_.heal_all();
}

void Run::enable_clock_lease() {
  if (!theme_.has_clock_lease) return;
  say("clock-lease on");
  for (uint64_t id = 1; cluster_.has(id); ++id) {
    if (cluster_.up(id)) cluster_.step(id, raft::ClockLeaseSetting{.enabled = true});
  }
}

}  // namespace conclave::search
