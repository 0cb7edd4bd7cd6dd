#include "server/formation/formation.h"

#include <algorithm>

#include "base/assert.h"
#include "base/node_id.h"
#include "server/formation/admission.h"

namespace conclave::server {
namespace {

// An empty server that hears from a leader waits this long before it concludes that its disk was lost. If an init is in
// progress, the request to bootstrap arrives within this time.
constexpr Duration kJoinDelay = std::chrono::seconds(1);
// A refused server repeats its claim every second. After this long without one, it has stopped or changed its mind.
constexpr Duration kClaimLifetime = std::chrono::seconds(5);
// A server that is refused for good, and has no greeting, dials only every 5 s.
constexpr Duration kRefusalLifetime = std::chrono::seconds(12);
// How often peers learn of changes. A server that waits looks more often, since others are waiting for it too.
constexpr Duration kPollInterval = std::chrono::milliseconds(500);
constexpr Duration kWaitingPollInterval = std::chrono::milliseconds(50);
// A peer that accepts a link dials back at once.
constexpr Duration kDialBackTime = std::chrono::seconds(3);
constexpr Duration kReadAgainInterval = std::chrono::seconds(1);
// Older evidence is not used, since the cluster may have lost a server meanwhile.
constexpr Duration kRepairEvidenceLifetime = std::chrono::seconds(2);

}  // namespace

Formation::Formation(Options options, DirectoryContents directory, FormationHost& host)
    : options_(std::move(options)),
      host_(host),
      bootstrap_(options_.id_by_name, options_.listed_peers, options_.nonce,
                 {.send = std::bind_front(&FormationHost::send, &host),
                  .state = [this] { return state_for_init(); },
                  .begin = [this](NodeId coordinator) { found_cluster(coordinator); },
                  .link_problem = std::bind_front(&FormationHost::link_problem, &host)}) {
  take_directory(std::move(directory));
}

void Formation::take_directory(DirectoryContents directory) {
  directory_ = std::move(directory);
  has_lost_data_ = has_lost_data_ || directory_.has_lost_data;
  const bool has_history = directory_.doubt || (directory_.has_state && !is_prepared());
  const GenerationRecord record{.number = has_history ? directory_.generation.number : 0,
                                .has_data = directory_.generation.has_data};
  if (generation_) return generation_->replace_record(record);
  generation_.emplace(record, Generation::Callbacks{
                                  .send = std::bind_front(&FormationHost::send, &host_),
                                  .peers = std::bind_front(&FormationHost::peers, &host_),
                                  .state = [this] { return has_replica_ ? bootstrap_state() : BootstrapState::kEmpty; },
                                  .persist = std::bind_front(&FormationHost::save_generation, &host_)});
}

void Formation::reopen(FormationHost::Event purpose, ClusterId cluster, NodeId node) {
  reopening_for_ = purpose;
  host_.reopen(cluster, node);
}

void Formation::on_reopened(Instant now, DirectoryContents directory) {
  ASSERT(reopening_for_.has_value());
  const FormationHost::Event purpose = *reopening_for_;
  reopening_for_.reset();
  agreement_.reset();
  if (purpose == FormationHost::Event::kAdopted) {
    adopted_at_ = now;
    refused_claim_.reset();
    leader_contact_.reset();
    presences_.clear();
    sent_presences_.clear();
    generation_.reset();
  }
  take_directory(std::move(directory));
  if (doubt()) return start(now);
  host_.report(purpose, NodeId());
  // If the disk has lost the state meanwhile, the server waits to be readmitted.
  if (purpose == FormationHost::Event::kGenerationBegun && directory_.has_state) start_replica();
  announce_changes();
}

BootstrapState Formation::bootstrap_state() const {
  if (has_lost_data_ || was_added() || agreement_ || doubt()) return BootstrapState::kElectionSeen;
  if (!has_replica_) return BootstrapState::kEmpty;
  return host_.replica().has_seen_election ? BootstrapState::kElectionSeen : BootstrapState::kInitialized;
}

// A greeted server must stop an init on any server of its list, and not only one that it is asked for itself.
BootstrapState Formation::state_for_init() const {
  const BootstrapState state = bootstrap_state();
  return state == BootstrapState::kEmpty && refused_claim_ && !is_founding_ ? BootstrapState::kElectionSeen : state;
}

// ---- Time ----

void Formation::start(Instant now) {
  ASSERT(directory_.origin.kind != Origin::Kind::kSuperseded);
  has_started_ = true;
  next_poll_at_ = now;
  if (doubt()) {
    read_again_at_ = now + kReadAgainInterval;
  } else if (is_prepared()) {
    agreement_.emplace(RestoreAgreement::Options{.self = directory_.node,
                                                 .voters = directory_.voters,
                                                 .revision = directory_.revision,
                                                 .nonce = host_.random()},
                       host_.wall_microseconds());
    silence_needed_ = std::max(silence_needed_, options_.listen_time);
    silence_counted_until_ = now;
  } else if (directory_.has_state) {
    generation_->mark_has_data();
    start_replica(options_.listen_time);
  } else {
    inits_held_until_ = now + options_.listen_time;
    if (will_listen()) founds_alone_at_ = inits_held_until_;
  }
  tick(now);
}

void Formation::tick(Instant now) {
  if (!has_started_) return;
  if (!is_claimed(now)) refused_claim_.reset();
  bootstrap_.tick(now);
  if (now < std::min(next_poll_at_, founds_alone_at_)) return;
  // A process that was paused has not listened meanwhile, and a greeting may be waiting unread.
  for (Instant* const until : {&founds_alone_at_, &inits_held_until_}) {
    if (*until != kNever && now > next_poll_at_ + kWaitingPollInterval)
      *until += now - next_poll_at_ - kWaitingPollInterval;
  }
  const bool was_listening = is_listening();
  if (agreement_ && !is_reopening()) advance_prepared(now);
  if (doubt()) {
    advance_doubtful(now);
  } else if (!agreement_ && !has_replica_ && !is_founding_ && !is_reopening()) {
    advance_empty(now);
  }
  release_inits_if_due(now);
  if (has_replica_ && !is_removed_) check_removal(now);
  if (has_replica_ && directory_.origin.kind == Origin::Kind::kFoundedAlone &&
      host_.replica().membership.members().size() > 1) {
    // The operator has added a member, and so has chosen this cluster.
    directory_.origin = {};
    host_.save_origin(directory_.origin);
  }
  generation_->poll();
  announce_changes();
  next_poll_at_ = now + (has_replica_ ? kPollInterval : kWaitingPollInterval);
  if (was_listening && agreement_ && !is_listening()) next_poll_at_ = now;
}

bool Formation::will_listen() const {
  if (is_prepared()) return options_.listen_time > Duration::zero();
  return !doubt() && !directory_.has_state && !options_.has_join && !awaits_leader();
}

bool Formation::is_listening() const {
  if (agreement_) return silence_needed_ > Duration::zero() && !was_claimed_while_prepared_;
  return founds_alone_at_ != kNever;
}

Instant Formation::next_deadline() const {
  return std::min({bootstrap_.next_deadline(), next_poll_at_, founds_alone_at_});
}

// ---- A directory in doubt ----

bool Formation::may_be_repaired_by(NodeId peer) const {
  // Here an unknown generation must not pass for the peer's.
  if (doubt())
    return doubt()->is_repairable &&
           (doubt()->is_prepared || generation_->number_of(peer) == generation_->record().number);
  return has_started_ && !has_replica_ && !is_founding_ && !agreement_ && !is_reopening() && !leader_contact_;
}

void Formation::on_repair_evidence(Instant now, NodeId leader) {
  ASSERT(may_be_repaired_by(leader));
  if (!doubt()) return on_leader_contact(now, leader);
  repair_evidence_at_ = now;
}

void Formation::advance_doubtful(Instant now) {
  if (reading_since_ != kNever) return;
  const Instant evidence_at = std::exchange(repair_evidence_at_, kNever);
  const bool may_give_up_data =
      doubt()->is_repairable && evidence_at != kNever && now - evidence_at < kRepairEvidenceLifetime;
  if (!may_give_up_data && now < read_again_at_) return;
  reading_since_ = now;
  host_.read_again(may_give_up_data);
}

void Formation::on_read_again(Instant now, DirectoryContents directory) {
  // A large directory on a sick disk is read for at most half of the time.
  read_again_at_ = now + std::max(kReadAgainInterval, now - std::exchange(reading_since_, kNever));
  if (directory.cluster != directory_.cluster || directory.generation != directory_.generation)
    repair_evidence_at_ = kNever;
  take_directory(std::move(directory));
  if (!doubt()) start(now);
}

// ---- A prepared directory ----

void Formation::advance_prepared(Instant now) {
  const size_t others_needed = directory_.voters.size() / 2;
  const bool is_unreached = reached_.size() >= others_needed && presences_.size() < others_needed;
  unreached_since_ = is_unreached ? std::min(unreached_since_, now) : kNever;
  // A process that was paused has not listened meanwhile.
  const Duration listened = std::min(now - std::exchange(silence_counted_until_, now), 2 * kWaitingPollInterval);
  if (silence_needed_ > Duration::zero()) {
    silence_needed_ -= listened;
    if (!was_claimed_while_prepared_) return;
  } else if (begin_generation_if_agreed(now)) {
    return;
  }
  const bool has_generation_begun_without_it = std::ranges::any_of(
      presences_, [](const auto& peer) { return peer.second.relation == Relation::kMemberWithLeader; });
  if (!has_generation_begun_without_it) return;
  host_.save_origin({.kind = Origin::Kind::kDiscarding});
  agreement_.reset();
  has_lost_data_ = true;
  reopen(FormationHost::Event::kRestoreDropped, directory_.cluster, directory_.node);
}

// Returns whether there is an agreement.
bool Formation::begin_generation_if_agreed(Instant now) {
  agreement_->tick(now, host_.wall_microseconds(), host_.random());
  const std::optional<Offer> offer = agreement_->agreed();
  if (!offer) return false;
  // Rewriting a large state takes seconds. The peers must first hear that this server holds the offer, or they would
  // take it for gone and make another.
  const bool have_peers_heard = std::ranges::all_of(
      sent_presences_, [&](const auto& sent) { return sent.second.prepared && sent.second.prepared->offer == offer; });
  if (!have_peers_heard) return true;
  host_.save_origin({.kind = Origin::Kind::kContinuing, .generation = offer->generation, .revision = offer->revision});
  reopen(FormationHost::Event::kGenerationBegun, directory_.cluster, directory_.node);
  return true;
}

// ---- An empty directory ----

void Formation::advance_empty(Instant now) {
  // A leader may call a new member by the id of one that has moved away from its address, while it greets it by its
  // own.
  const bool is_greeted_by_other_id = is_claimed_by_running_cluster(now) &&
                                      refused_claim_->cluster == directory_.cluster && adopted_at_ == kNever &&
                                      !directory_.has_lost_data;
  if (leader_contact_ && !is_greeted_by_other_id) {
    if (now >= leader_contact_->join_at) join(*leader_contact_);
    return;
  }
  // The links of an adopted cluster need a moment, so a second cluster's claim has to wait for that.
  const bool may_adopt = !directory_.has_lost_data && (adopted_at_ == kNever || now - adopted_at_ > kClaimLifetime);
  if (may_adopt && is_claimed_by_running_cluster(now) &&
      (!options_.is_cluster_pinned || refused_claim_->cluster == directory_.cluster)) {
    // A server that is added where another has been could not know its id, and has lost nothing.
    const bool is_successor = was_added() && refused_claim_->cluster == directory_.cluster &&
                              is_id_for_address(refused_claim_->addressed_as, options_.id_by_address);
    has_lost_data_ = has_lost_data_ || !is_successor;
    founds_alone_at_ = kNever;
    return reopen(FormationHost::Event::kAdopted, refused_claim_->cluster, refused_claim_->addressed_as);
  }
  if (!is_listening()) return;
  if (is_claimed(now)) {
    has_lost_data_ = true;
    founds_alone_at_ = kNever;
  } else if (now >= founds_alone_at_) {
    found_cluster(NodeId());
  }
}

void Formation::init(Instant now, Instant deadline, std::function<void(const Bootstrap::Outcome&)> done) {
  if (bootstrap_state() == BootstrapState::kEmpty && is_claimed(now)) {
    return done({.error = fmt::format(
                     "a server of cluster {:016x} counts this one as its member, so no new cluster was begun. If that "
                     "cluster has a leader, it re-admits this server. If it is obsolete, stop its servers first",
                     refused_claim_->cluster.value())});
  }
  if (const StartupWait wait = waits_for(now); wait == StartupWait::kMembership || wait == StartupWait::kReadableData) {
    const Advice advice = advice_for(wait, options_.name);
    return done({.error = fmt::format("{}. {}", advice.problem, advice.remedy)});
  }
  // A script may run this after every start, and so come before the greeting of a cluster that has lost this disk.
  if (inits_held_until_ != kNever && state_for_init() == BootstrapState::kEmpty)
    return held_inits_.push_back({.deadline = deadline, .done = std::move(done)});
  bootstrap_.init(now, deadline, std::move(done));
}

void Formation::release_inits_if_due(Instant now) {
  if (inits_held_until_ == kNever || (now < inits_held_until_ && state_for_init() == BootstrapState::kEmpty)) return;
  inits_held_until_ = kNever;
  for (HeldInit& held : std::exchange(held_inits_, {})) init(now, held.deadline, std::move(held.done));
}

void Formation::found_cluster(NodeId coordinator) {
  if (has_replica_ || is_founding_) return;
  is_founding_ = true;
  founds_alone_at_ = kNever;
  // The origin and the generation are persisted before the first entry, so a server with data always knows them.
  const Origin origin{.kind = options_.listed_peers.empty() ? Origin::Kind::kFoundedAlone : Origin::Kind::kNone};
  if (origin != directory_.origin) host_.save_origin(origin);
  directory_.origin = origin;
  generation_->begin(coordinator, host_.random());
  host_.write_first_entry();
}

void Formation::on_first_entry_written() {
  generation_->mark_has_data();
  start_replica();
  bootstrap_.on_initialized();
}

// Either the server was just added, or it has lost its disk.
void Formation::on_leader_contact(Instant now, NodeId leader) {
  leader_contact_ = {.leader = leader,
                     .generation = generation_->number_of(leader),
                     .join_at = awaits_leader() ? now : now + kJoinDelay};
  // The leader takes this server for one of another name, so a greeting with its own id may follow.
  const auto presence = presences_.find(leader);
  const NodeId name = presence == presences_.end() ? NodeId() : presence->second.receiver_name;
  if (name.is_set() && name != options_.id_by_name) leader_contact_->join_at = now + kClaimLifetime;
  next_poll_at_ = now;
}

void Formation::join(const LeaderContact& contact) {
  const NodeId leader = contact.leader;
  // Another process may have taken the leader's place since. A leader that is still there will call again.
  if (generation_->number_of(leader) != contact.generation) return leader_contact_.reset();
  const bool is_new = was_added() && !has_lost_data_;
  host_.report(is_new ? FormationHost::Event::kJoined : FormationHost::Event::kDiskLost, leader);
  has_lost_data_ = has_lost_data_ || !is_new;
  if (directory_.origin != Origin()) host_.save_origin({});
  directory_.origin = {};
  generation_->adopt_from_leader(leader);
  start_replica();
}

void Formation::start_replica(Duration sole_voter_wait) {
  host_.start_replica(sole_voter_wait);
  has_replica_ = true;
  if (directory_.has_mark_of_removal) removal_.note_earlier_removal();
  generation_->poll();
}

void Formation::check_removal(Instant now) {
  const ReplicaFacts replica = host_.replica();
  is_removed_ = removal_.is_removed(now, directory_.node, replica.leader, replica.membership);
  if (is_removed_) host_.stop_removed();
}

// ---- Peers ----

Presence Formation::presence_for(NodeId peer) {
  if (agreement_) return {.prepared = agreement_->own()};
  Presence presence{.generation = generation_->record().number};
  if (!has_replica_) return presence;
  // Before its first election a cluster has given nothing away, and its init may be repeated with another list.
  const ReplicaFacts replica = host_.replica();
  if (replica.has_seen_election && replica.membership.contains(peer)) {
    presence.relation = replica.leader.is_set() ? Relation::kMemberWithLeader : Relation::kMember;
    if (const std::string name = host_.name_of(peer); !name.empty()) presence.receiver_name = node_id_of(name);
  }
  return presence;
}

std::string Formation::greeting(NodeId peer) {
  Presence presence = presence_for(peer);
  if (presence.relation != Relation::kStranger) presence.watermark = host_.watermark_of(peer);
  // With a greeting, a prepared server asks a peer that refuses it again every second.
  return presence.relation == Relation::kStranger && !agreement_ ? std::string() : encode_presence(presence);
}

void Formation::on_link_up(NodeId peer) {
  removal_.on_accepted(peer);
  reached_.insert(peer);
  generation_->on_link_up(peer);
  const Presence presence = presence_for(peer);
  sent_presences_[peer] = presence;
  host_.send(peer, encode_presence(presence));
}

void Formation::announce_changes() {
  const std::vector<NodeId> peers = host_.peers();
  std::erase_if(sent_presences_, [&](const auto& sent) { return std::ranges::find(peers, sent.first) == peers.end(); });
  for (auto& [peer, sent] : sent_presences_) {
    Presence presence = presence_for(peer);
    if (presence == sent) continue;
    sent = std::move(presence);
    host_.send(peer, encode_presence(sent));
  }
}

void Formation::on_incoming_link(NodeId peer) {
  // The link may come from another process on another directory, so nothing that the last one said still holds.
  generation_->forget(peer);
  presences_.erase(peer);
  if (agreement_) agreement_->on_peer_lost(peer);
  unannounced_.insert(peer);
}

void Formation::on_link_broken(NodeId peer) {
  removal_.on_link_broken(peer);
  reached_.erase(peer);
  presences_.erase(peer);
  if (agreement_) agreement_->on_peer_lost(peer);
}

bool Formation::on_frame(Instant now, NodeId from, ByteView frame) {
  if (frame.starts_with(kPresenceFrame)) {
    if (const std::optional<Presence> presence = decode_presence(frame)) on_presence(now, from, *presence);
    return false;
  }
  if (frame.starts_with(kGenerationFrame)) {
    if (generation_->on_frame(from, frame)) host_.report(FormationHost::Event::kOtherGeneration, from);
    if (generation_->has_heard(from)) unannounced_.erase(from);
    return false;
  }
  // A sender writes what it queued while it was connecting ahead of its generation. All of that is sent again.
  if (unannounced_.contains(from)) return false;
  if (frame.starts_with(kBootstrapFrame)) {
    bootstrap_.on_frame(from, frame);
    return false;
  }
  removal_.on_frame(now, from);
  return !generation_->is_other_generation(from);
}

void Formation::on_presence(Instant now, NodeId from, const Presence& presence) {
  presences_[from] = presence;
  if (has_replica_) check_for_rollback(from, presence);
  if (!agreement_ || is_reopening()) return;
  const std::optional<Offer> held = agreement_->own().offer;
  agreement_->on_presence(from, presence);
  if (agreement_->own().offer != held || agreement_->agreed()) next_poll_at_ = now;
}

// A member keeps its id when it moves. So this server may be known by the id of an earlier address, which only its name
// reveals.
bool Formation::is_addressed_to_self(NodeId id, const Presence& presence) const {
  return id == options_.id_by_name || presence.receiver_name == options_.id_by_name ||
         is_id_for_address(id, options_.id_by_address);
}

void Formation::on_refused_as_unknown(Instant now, NodeId peer, RemovalVerdict::Refuser refuser,
                                      std::optional<uint64_t> generation) {
  // A founder that has lost its disk and founded again knows none of its members. This one may have the only copy.
  if (generation && *generation != generation_->record().number) return;
  removal_.on_refused_as_unknown(now, peer, refuser);
  if (has_replica_ && refuser == RemovalVerdict::Refuser::kWithRecord) next_poll_at_ = now;
}

void Formation::on_refused_greeting(Instant now, NodeId from, ClusterId cluster, NodeId addressed_as, ByteView frame) {
  const std::optional<Presence> presence = decode_presence(frame);
  if (!presence || presence->relation == Relation::kStranger || cluster.value() == 0) return;
  // With any other id, the sender merely has a wrong address for one of its members.
  if (!is_addressed_to_self(addressed_as, *presence)) return;
  // The link was refused only because this server does not know the sender yet. An empty server has no ids to adopt
  // then, but learns that its cluster exists.
  const bool has_right_ids = cluster == directory_.cluster && addressed_as == directory_.node && !is_prepared();
  const Claim claim{.cluster = cluster,
                    .addressed_as = addressed_as,
                    .generation = presence->generation,
                    .has_leader = presence->relation == Relation::kMemberWithLeader && (!has_right_ids || has_replica_),
                    .is_by_name = addressed_as == options_.id_by_name || presence->receiver_name == options_.id_by_name,
                    .heard_at = now};
  if (has_right_ids && has_replica_ && !is_of_other_history(claim))
    return on_greeting_of_unknown_member(from, *presence);
  on_claim(claim);
}

// The sender was added while this server was away, and may need its vote. Or it was removed, and must be kept out:
// removed servers on old disks can elect a leader, whose snapshot would replace this server's data.
void Formation::on_greeting_of_unknown_member(NodeId from, const Presence& presence) {
  if (!presence.watermark) return;
  const ReplicaFacts replica = host_.replica();
  if (was_added_meanwhile(*presence.watermark, replica.configured_at, host_.no_member_since(from)))
    host_.expect_peer(from);
  // With TLS, nobody has checked whose certificate the sender has, so it must not be able to end a real quorum.
  const auto voters = std::ranges::count(replica.membership.members(), MemberRole::kVoter, &Member::role);
  if (!options_.has_peer_tls || voters == 1) check_for_rollback(from, presence);
}

// An old disk may be from before the sender was added, so Raft would never ask that server. The greeting alone proves
// nothing, because a removed member sends it too. But a removed member's watermark does not exceed an intact disk.
void Formation::check_for_rollback(NodeId from, const Presence& presence) {
  if (!presence.watermark || presence.generation != generation_->record().number) return;
  DurableWatermark own = *presence.watermark;
  own.node = directory_.node;
  if (!host_.is_rolled_back(own)) return;
  const ReplicaFacts replica = host_.replica();
  if (!replica.is_proven || replica.membership.contains(from)) return host_.report_rollback(own);
  // The old configuration may have committed entries of its own by now, which no leader can overwrite.
  stop_superseded(directory_.cluster);
}

void Formation::stop_superseded(ClusterId cluster) {
  directory_.origin = {.kind = Origin::Kind::kSuperseded, .cluster = cluster};
  host_.save_origin(directory_.origin);
  host_.stop_superseded(cluster);
}

// Only a prepared server acts on this. Any other needs the id that the cluster knows it by, which a greeting tells.
// A cluster with this server's own cluster id is ignored here, because its greetings and presences say more.
void Formation::on_refused_as_member(Instant now, ClusterId cluster) {
  if (!is_prepared() || cluster == directory_.cluster) return;
  on_claim({.cluster = cluster, .addressed_as = directory_.node, .has_leader = true, .heard_at = now});
}

void Formation::on_claim(const Claim& claim) {
  if (doubt()) return;
  if (is_prepared() && claim.has_leader) {
    silence_needed_ = kClaimLifetime;
    was_claimed_while_prepared_ = true;
  }
  // Under another name it may just be a `member add` with the wrong address, which must not stop this cluster.
  if (directory_.origin.kind == Origin::Kind::kFoundedAlone && (has_replica_ || is_founding_) && claim.is_by_name &&
      is_of_other_history(claim)) {
    return stop_superseded(claim.cluster);
  }
  if (claim.has_leader || !is_claimed_by_running_cluster(claim.heard_at)) refused_claim_ = claim;
  if (!has_replica_) next_poll_at_ = claim.heard_at;
}

bool Formation::is_claimed(Instant now) const {
  return refused_claim_ && now - refused_claim_->heard_at < kClaimLifetime;
}

bool Formation::is_claimed_by_running_cluster(Instant now) const {
  return is_claimed(now) && refused_claim_->has_leader;
}

bool Formation::is_refused_as_stranger(Instant now) const {
  return refused_as_stranger_at_ != kNever && now - refused_as_stranger_at_ < kRefusalLifetime;
}

// A server that catches up finds its former id among the old members, and so greets its own address.
bool Formation::is_claimed_by_other_history(Instant now) const {
  return is_claimed_by_running_cluster(now) && is_of_other_history(*refused_claim_);
}

bool Formation::is_of_other_history(const Claim& claim) const {
  return claim.cluster != directory_.cluster || claim.generation != generation_->record().number;
}

// ---- Advice ----

StartupWait Formation::waits_for(Instant now) const {
  if (doubt()) return StartupWait::kReadableData;
  if (reopening_for_ == FormationHost::Event::kGenerationBegun) return StartupWait::kNothing;
  const bool is_wanted_by_other_generation = std::ranges::any_of(presences_, [this](const auto& peer) {
    return peer.second.relation == Relation::kMemberWithLeader && generation_->is_other_generation(peer.first);
  });
  if (has_replica_) {
    const bool is_wanted_elsewhere = is_wanted_by_other_generation || is_claimed_by_other_history(now);
    if (!is_wanted_elsewhere) return StartupWait::kNothing;
    // Unlike an empty one that was founded by accident, this cluster may be the one that the operator wants.
    return host_.replica().leader.is_set() ? StartupWait::kSecondCluster : StartupWait::kEmptyDirectory;
  }
  if (agreement_ && was_claimed_while_prepared_ && silence_needed_ > Duration::zero()) {
    return StartupWait::kOldClusterStop;
  }
  if (!agreement_ && directory_.has_lost_data && is_claimed_by_running_cluster(now))
    return StartupWait::kEmptyDirectory;
  if (is_claimed_by_running_cluster(now) && options_.is_cluster_pinned &&
      refused_claim_->cluster != directory_.cluster) {
    return StartupWait::kOtherClusterFlag;
  }
  if (agreement_ && unreached_since_ != kNever && now - unreached_since_ > kDialBackTime)
    return StartupWait::kOpenPeerPort;
  if (agreement_) return agreement_->are_clocks_apart() ? StartupWait::kAgreeingClocks : StartupWait::kPreparedMajority;
  const bool is_claimed_by_peer =
      std::ranges::any_of(presences_, [](const auto& peer) { return peer.second.relation != Relation::kStranger; });
  if (was_added() && !has_lost_data_) return StartupWait::kAddition;
  if (is_founding_) return StartupWait::kInit;
  if (has_lost_data_ || is_claimed(now) || is_claimed_by_peer) return StartupWait::kReadmission;
  return is_refused_as_stranger(now) ? StartupWait::kMembership : StartupWait::kInit;
}

}  // namespace conclave::server
