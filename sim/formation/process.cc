#include "sim/formation/process.h"

#include <algorithm>
#include <utility>

#include "base/assert.h"
#include "base/boot_number.h"
#include "node/membership/removals.h"
#include "raft/codec.h"
#include "server/formation/first_revision.h"

namespace conclave::sim {
namespace {

using Kind = server::Origin::Kind;

constexpr char kRaftFrame = 1;
// A real link keeps the frames that are sent while it connects, and writes them first.
constexpr size_t kFramesKeptWhileDown = 3;

// It only tells the ends of links apart. Nothing starts twice in one instant.
BootNumber boot_at(Instant now) {
  return BootNumber(static_cast<uint64_t>(to_milliseconds(now - Instant())));
}

ClusterId cluster_of_list(const std::vector<size_t>& join) {
  std::string text = "cluster";
  for (const size_t machine : join) text += machine_name(machine);
  return ClusterId(hash_of_text(text));
}

std::string encode_snapshot(const HistoryState& state) {
  std::string bytes;
  ByteWriter writer(bytes);
  writer.fixed(static_cast<uint64_t>(state.revision));
  writer.fixed(state.point);
  return bytes;
}

}  // namespace

int64_t FormationProcess::Surroundings::wall_microseconds(size_t machine) const {
  // Right clocks differ a little too.
  const int64_t right = server::kWallMicrosecondsMin + int64_t{30} * 86'400'000'000 +
                        to_milliseconds(now - Instant()) * 1000 + static_cast<int64_t>(machine) * 3000;
  return right + clock_errors[machine];
}

FormationProcess::FormationProcess(Surroundings& surroundings, size_t machine, SimDirectory& directory,
                                   StartCommand command, BootNumber boot_to_exceed)
    : surroundings_(surroundings),
      machine_(machine),
      directory_(&directory),
      command_(std::move(command)),
      highest_token_at_start_(surroundings.check.highest_token(directory.snapshot)),
      link_boot_(boot_at(surroundings.now)),
      boot_(boot_to_exceed) {
  draw_boot_number();
  server::Formation::Options options{.name = machine_name(machine),
                                     .id_by_name = id_by_name(machine),
                                     .id_by_address = id_by_address(machine),
                                     .has_join = !command_.join.empty(),
                                     .is_cluster_pinned = command_.cluster.has_value(),
                                     .nonce = link_boot_.value() << 16};
  for (const size_t other : command_.join) {
    if (other != machine) options.listed_peers.emplace_back(id_by_name(other), machine_name(other));
  }
  const ClusterId derived = options.has_join ? cluster_of_list(command_.join) : ClusterId(random() | 1);
  server::DirectoryContents contents =
      open(command_.cluster.value_or(derived), command_.cluster ? options.id_by_address : options.id_by_name);
  server::FormationHost& host = *this;
  formation_ = std::make_unique<server::Formation>(std::move(options), std::move(contents), host);
  update_links();
  formation_->start(surroundings_.now);
}

// Half of the machines start before their clock is set, and some of those have no battery.
void FormationProcess::draw_boot_number() {
  constexpr int64_t kErrorMax = int64_t{10} * 3'600'000;
  int64_t wall = wall_microseconds() / 1000;
  if (surroundings_.random.coin()) {
    const auto error = static_cast<int64_t>(surroundings_.random.below(2 * kErrorMax)) - kErrorMax;
    wall = surroundings_.random.chance(1, 4) ? 5000 : wall + error;
  }
  directory_->boot = boot_ = next_boot(std::max(directory_->boot, boot_), wall, random());
}

void FormationProcess::start_again_above(BootNumber boot) {
  if (is_dead_) return;
  ++surroundings_.counts["boot numbers raised"];
  boot_to_exceed_ = boot;
  is_dead_ = true;
}

// Does what server::open_data_directory() does with files.
server::DirectoryContents FormationProcess::open(ClusterId cluster, NodeId node) {
  SimDirectory& directory = *directory_;
  if (directory.is_unreadable) {
    accepts_unlisted_ = true;
    return {.cluster = directory.cluster,
            .node = directory.node,
            .generation = directory.generation,
            .doubt = server::Doubt{.error = "I/O error", .is_repairable = true}};
  }
  if (directory.origin.kind == Kind::kDiscarding) {
    directory.log.reset();
    directory.snapshot = {};
    directory.origin = {};
  } else if (directory.origin.kind == Kind::kContinuing) {
    directory.generation = {.number = directory.origin.generation, .has_data = true};
    directory.snapshot = surroundings_.check.continue_at(directory.snapshot, directory.origin.revision);
    directory.log->commit = directory.log->snapshot.last.index = directory.log->snapshot.last.index.next();
    directory.origin = {};
  }
  if (!directory.log && !directory.generation.has_data) {
    directory.cluster = cluster;
    directory.node = node;
  }
  server::DirectoryContents contents{.cluster = directory.cluster,
                                     .node = directory.node,
                                     .has_state = directory.log.has_value(),
                                     .has_lost_data = !directory.log && directory.generation.has_data,
                                     .generation = directory.generation,
                                     .origin = directory.origin,
                                     .revision = directory.snapshot.revision};
  if (directory.origin.kind == Kind::kPrepared) {
    for (const Member& member : directory.log->snapshot.membership.members()) contents.voters.push_back(member.id);
  }
  return contents;
}

// ---- FormationHost ----

void FormationProcess::send(NodeId to, std::string frame) {
  const auto link = links_.find(to);
  if (link == links_.end() || is_dead_) return;
  std::deque<Frame>& frames = link->second.frames;
  if (!link->second.connected_boot && frames.size() == kFramesKeptWhileDown) frames.pop_front();
  frames.push_back({.bytes = std::move(frame), .sender = state_});
}

std::vector<NodeId> FormationProcess::peers() {
  std::vector<NodeId> ids;
  ids.reserve(links_.size());
  for (const auto& [id, link] : links_) ids.push_back(id);
  return ids;
}

std::string FormationProcess::name_of(NodeId member) {
  return machine_name(machine_with_id(member));
}

void FormationProcess::read_again(bool may_give_up_data) {
  is_reading_again_ = true;
  if (!may_give_up_data || !std::exchange(directory_->is_unreadable, false)) return;
  ++surroundings_.counts["logs given up"];
  directory_->log.reset();
  directory_->generation.has_data = true;
}

void FormationProcess::stop_removed() {
  ++surroundings_.counts["removed servers stopped"];
  if (!surroundings_.removed.contains(directory_->node))
    surroundings_.check.violate(machine_name(machine_) + " is a member, but has stopped as removed");
  is_dead_ = true;
}

void FormationProcess::die_perhaps() {
  if (is_dead_ || !surroundings_.has_sudden_deaths || !surroundings_.random.chance(1, 20)) return;
  ++surroundings_.counts["deaths behind a write"];
  is_dead_ = true;
  directory_after_death_ = *directory_;
  directory_ = &directory_after_death_;
}

void FormationProcess::save_generation(const server::GenerationRecord& record) {
  unfinished_saves_.emplace_back([this, record] { directory_->generation = record; });
}

void FormationProcess::save_origin(const server::Origin& origin) {
  unfinished_saves_.emplace_back([this, origin] {
    directory_->origin = origin;
    if (origin.kind != Kind::kContinuing || is_dead_) return;
    surroundings_.check.on_generation_begun(origin.generation, directory_->node, origin.revision,
                                            highest_token_at_start_);
  });
}

void FormationProcess::finish_saves() {
  if (!unfinished_saves_.empty()) die_perhaps();
  for (const auto& save : std::exchange(unfinished_saves_, {})) {
    save();
    die_perhaps();
  }
}

void FormationProcess::finish_reopening() {
  if (!reopening_as_) return;
  const auto [cluster, node] = *reopening_as_;
  reopening_as_.reset();
  repair_evidence_.reset();
  ASSERT(raft_ == nullptr);
  draw_boot_number();
  if (cluster != directory_->cluster || node != directory_->node) {
    accepts_unlisted_ = true;
    link_boot_ = boot_at(surroundings_.now).next();
    links_.clear();
  }
  formation_->on_reopened(surroundings_.now, open(cluster, node));
}

void FormationProcess::finish_first_entry() {
  is_writing_first_entry_ = false;
  const Membership membership = founding_membership(command_.join.empty() ? std::vector{machine_} : command_.join);
  std::string payload;
  membership.encode(payload);
  raft::DurableState& log = directory_->log.emplace();
  log.group = kFormationGroup;
  log.vote = {.term = Term(1), .incarnation = Incarnation(1)};
  log.commit = LogIndex(1);
  log.entries[LogIndex(1)] = {.index = LogIndex(1),
                              .term = Term(1),
                              .type = EntryType::kConfiguration,
                              .payload = SharedBytes::copy_of(payload)};
  ++surroundings_.counts["founders"];
  formation_->on_first_entry_written();
}

void FormationProcess::start_replica(Duration sole_voter_wait) {
  const raft::Options options{.group = kFormationGroup,
                              .self = directory_->node,
                              .boot = boot_,
                              .seed = random(),
                              .sole_voter_wait = sole_voter_wait};
  RecoveredState recovered = directory_->log ? directory_->log->recover() : RecoveredState{.group = kFormationGroup};
  state_ = directory_->snapshot;
  applied_ = recovered.snapshot.last.index;
  raft_ = std::make_unique<raft::Raft>(options, std::move(recovered));
  update_links();
  step(raft::Start{});
  for (const NodeId peer : peers()) {
    if (links_[peer].connected_boot) step(raft::LinkUp{.peer = peer});
  }
}

server::ReplicaFacts FormationProcess::replica() {
  return {.has_seen_election = raft_->term() > Term(1),
          .leader = raft_->leader(),
          .membership = raft_->membership(),
          .configured_at = raft_->configured_at(),
          .is_proven = raft_->status().identity_proven};
}

void FormationProcess::report_rollback(const DurableWatermark& own) {
  ++surroundings_.counts["rollbacks shown by a greeting"];
  step(raft::WatermarkReported{.watermark = own});
}

void FormationProcess::stop_superseded(ClusterId) {
  finish_saves();
  ++surroundings_.counts["accidental clusters stopped"];
  is_dead_ = true;
}

void FormationProcess::report(Event event, NodeId) {
  constexpr std::array kNames = {"added servers joined", "lost disks noticed", "cluster ids adopted",
                                 "generations begun",    "restores dropped",   "other generations met"};
  ++surroundings_.counts[kNames.at(static_cast<size_t>(event))];
}

// ---- Running ----

bool FormationProcess::is_member_with_leader() const {
  return raft_ != nullptr && raft_->membership().contains(directory_->node) &&
         raft_->membership().contains(raft_->leader());
}

bool FormationProcess::is_in_join(NodeId id) const {
  return std::ranges::count(command_.join, machine_with_id(id)) > 0;
}

bool FormationProcess::may_miss_members() const {
  return accepts_unlisted_ || (raft_ != nullptr && command_.join.size() <= 1);
}

bool FormationProcess::admits(NodeId caller) const {
  const bool has_replica = raft_ != nullptr;
  return server::admits({.is_member_with_leader = is_member_with_leader(),
                         .knows_members = has_replica && server::knows_members(raft_->membership(), directory_->node,
                                                                               raft_->vote().incarnation),
                         .may_miss_members = may_miss_members()},
                        {.is_recorded_as_removed = has_record_of_removal(caller),
                         .is_member = has_replica && (raft_->membership().contains(caller) ||
                                                      raft_->membership_at(raft_->commit()).contains(caller)),
                         .is_vouched_for = announced_members_.contains(caller),
                         .is_in_join = is_in_join(caller)});
}

void FormationProcess::on_call(NodeId from) {
  if (is_in_join(from) || admits(from)) callers_.insert(from);
}

// Like server::PeerDirectory: the members, and without a leader also every server that it has heard of.
void FormationProcess::update_links() {
  std::vector<NodeId> wanted;
  if (raft_ != nullptr) {
    for (const Membership* membership : {&raft_->membership(), &raft_->membership_at(raft_->commit())}) {
      for (const Member& member : membership->members()) wanted.push_back(member.id);
    }
  }
  if (is_member_with_leader()) {
    announced_members_ = {};
    callers_.clear();
    accepts_unlisted_ = false;
  } else {
    for (const size_t machine : command_.join)
      wanted.insert(wanted.end(), {id_by_name(machine), id_by_address(machine)});
    wanted.insert(wanted.end(), callers_.begin(), callers_.end());
    for (const Member& member : announced_members_.members()) wanted.push_back(member.id);
  }
  std::erase_if(wanted, [this](NodeId id) { return has_record_of_removal(id); });
  std::erase_if(links_, [&](const auto& link) { return std::ranges::find(wanted, link.first) == wanted.end(); });
  for (const NodeId id : wanted) {
    if (!links_.contains(id) && machine_with_id(id) != machine_)
      links_.emplace(id, Link{.machine = machine_with_id(id)});
  }
}

void FormationProcess::tick() {
  const bool waits_for_disk = !unfinished_saves_.empty() || reopening_as_ || is_writing_first_entry_;
  if (waits_for_disk && surroundings_.random.chance(1, 3)) {
    finish_saves();
    finish_reopening();
    if (is_writing_first_entry_) finish_first_entry();
  }
  if (std::exchange(is_reading_again_, false))
    formation_->on_read_again(surroundings_.now, open(directory_->cluster, directory_->node));
  formation_->tick(surroundings_.now);
  if (raft_ != nullptr && raft_->next_deadline() <= surroundings_.now) step(raft::Tick{});
  update_links();
}

void FormationProcess::propose(uint64_t command) {
  std::string text;
  ByteWriter(text).fixed(command);
  const SharedBytes bytes = SharedBytes::copy_of(text);
  step(raft::Propose{.commands = {&bytes, 1}});
}

void FormationProcess::add_member(size_t machine, MemberRole role) {
  Membership target = raft_->membership();
  NodeId id = id_by_address(machine);
  while (has_record_of_removal(id)) id = NodeId(id.value() + 1);
  surroundings_.removed.erase(id);
  target.set({.id = id, .role = role});
  step(raft::ProposeMembership{.target = target});
}

void FormationProcess::remove_member(NodeId member) {
  Membership target = raft_->membership();
  target.remove(member);
  surroundings_.removed.insert(member);
  step(raft::ProposeMembership{.target = target});
}

void FormationProcess::on_link_up(NodeId peer) {
  formation_->on_link_up(peer);
  if (raft_ != nullptr) step(raft::LinkUp{.peer = peer});
}

void FormationProcess::on_link_broken(NodeId peer) {
  formation_->on_link_broken(peer);
  if (raft_ != nullptr) step(raft::LinkBroken{.peer = peer});
}

void FormationProcess::on_frame(NodeId from, const Frame& frame) {
  if (!formation_->on_frame(surroundings_.now, from, frame.bytes)) return;
  ASSERT(frame.bytes.starts_with(kRaftFrame));
  const Result<raft::OwnedMessage> decoded = raft::OwnedMessage::decode(ByteView(frame.bytes).substr(1));
  ASSERT(decoded.has_value());
  const raft::Message& message = decoded->message();
  if (raft_ != nullptr) {
    surroundings_.check.on_message(frame.sender, state_);
    step(raft::Receive{.message = message});
    return;
  }
  if (!formation_->may_be_repaired_by(from)) return;
  const Instant now = surroundings_.now;
  if (!repair_evidence_)
    repair_evidence_.emplace(formation_->doubt() ? now + node::kRepairDelay : now, directory_->node, boot_.prev());
  // Clients write all the time, so the empty command is not needed.
  const node::RepairEvidence::Reaction reaction = repair_evidence_->on_frame(now, from, frame.bytes);
  if (reaction.boot_to_exceed != BootNumber()) return start_again_above(reaction.boot_to_exceed);
  if (reaction.is_proven) formation_->on_repair_evidence(now, from);
}

void FormationProcess::apply_committed() {
  for (; applied_ < raft_->commit(); applied_ = applied_.next()) {
    const Entry& entry = raft_->entry(applied_.next());
    if (entry.type == EntryType::kConfiguration && surroundings_.records_removals) {
      for (const NodeId id : node::leaving_members(raft_->membership_at(applied_), raft_->membership_at(entry.index)))
        removal_records_.insert(id);
    }
    if (entry.type != EntryType::kCommand || entry.payload.view().empty()) continue;
    state_ = surroundings_.check.apply(state_, ByteReader(entry.payload.view()).fixed<uint64_t>());
  }
}

void FormationProcess::step(const raft::Input& input) {
  if (is_dead_) return;
  raft::Output output;
  raft_->step(surroundings_.now, input, output);
  if (output.write) {
    finish_saves();
    if (is_dead_) return;
    if (!directory_->log) directory_->log.emplace().group = kFormationGroup;
    directory_->log->apply(raft::OwnedWrite(*output.write));
    directory_->log->durable_watermarks = raft_->durable_watermarks();
  }
  if (output.install) {
    state_ = directory_->snapshot = received_snapshot_;
    applied_ = output.install->last.index;
  }
  const std::string snapshot = encode_snapshot(directory_->snapshot);
  for (raft::OutgoingMessage& outgoing : output.messages) {
    if (auto* chunk = std::get_if<raft::SnapshotChunk>(&outgoing.message.body)) {
      chunk->total = snapshot.size();
      chunk->offset = std::min(chunk->offset, chunk->total);
      chunk->bytes = ByteView(snapshot).substr(chunk->offset);
    }
    std::string frame(1, kRaftFrame);
    encode(outgoing.message, frame);
    send(outgoing.message.header.to, std::move(frame));
  }
  apply_committed();
  if (output.write) step(raft::WriteDone{.sequence = output.write->sequence});
  if (raft_->boot_to_exceed() != BootNumber()) return start_again_above(raft_->boot_to_exceed());
  if (output.chunk) {
    const raft::ChunkToStore& chunk = *output.chunk;
    const bool is_whole = chunk.offset == 0 && chunk.bytes.size() == chunk.total;
    if (is_whole) {
      ByteReader reader(chunk.bytes);
      received_snapshot_.revision = static_cast<int64_t>(reader.fixed<uint64_t>());
      received_snapshot_.point = reader.fixed<uint64_t>();
    }
    step(raft::ChunkStored{
        .from = chunk.from, .metadata = chunk.metadata, .offset = is_whole ? chunk.total : 0, .complete = is_whole});
  }
}

}  // namespace conclave::sim
