#include "node/replica.h"

#include <algorithm>
#include <array>
#include <span>
#include <utility>

#include "base/assert.h"
#include "base/mark.h"
#include "keyspace/interface.h"
#include "layers/command_builder.h"
#include "layers/session_end.h"
#include "raft/codec.h"

namespace conclave::node {
namespace {

// How often pending requests are checked for timeouts.
constexpr Duration kRequestCheck = std::chrono::milliseconds(100);
// The commit index is persisted so that a restarted server knows which entries it may have served. It is added to other
// writes at the first interval, and written by itself after the second.
constexpr Duration kCommitMark = std::chrono::milliseconds(50);
constexpr Duration kCommitMarkAlone = std::chrono::milliseconds(100);
// How long after startup local reads wait for a leader before they use the state on disk.
constexpr Duration kCatchUpMax = std::chrono::seconds(2);
// History takes minutes to reach its budget, so checking once a second is enough.
constexpr Duration kHistoryCheck = std::chrono::seconds(1);
// The delay before retrying an expiry that Raft rejected, for example during a leadership transfer.
constexpr Duration kExpiryRetry = std::chrono::milliseconds(10);
// Expiring a session that holds locks with a lock delay takes tens of microseconds, so only this many expire per turn.
// The rest follow after the retry delay.
constexpr size_t kLingeringEndsPerTurn = 64;
constexpr Duration kLingeringRetry = std::chrono::milliseconds(1);
// The limit on lease checkpoints proposed per turn.
constexpr size_t kCheckpointsPerTurn = 64;
// A new leader loads this many leases per turn.
constexpr size_t kLeasesPerStep = 4096;

}  // namespace

std::string_view to_string(RequestRefusal refusal) {
  switch (refusal) {
    case RequestRefusal::kNoLeader:
      return "no leader";
    case RequestRefusal::kOverloaded:
      return "overloaded";
    case RequestRefusal::kTooLarge:
      return "too large";
    case RequestRefusal::kNoSpace:
      return "no space";
    case RequestRefusal::kTimedOut:
      return "timed out";
  }
  return "unknown";
}

bool is_from_leader(ByteView frame) {
  if (frame.empty() || frame.front() != static_cast<char>(FrameKind::kConsensus)) return false;
  const Result<raft::OwnedMessage> message = raft::OwnedMessage::decode(frame.substr(1));
  if (!message) return false;
  const raft::Body& body = message->message().body;
  if (const auto* chunk = std::get_if<raft::SnapshotChunk>(&body)) return chunk->pull == 0;
  return std::holds_alternative<raft::AppendRequest>(body);
}

Replica::Replica(const ReplicaOptions& options, Recovered&& recovered, std::unique_ptr<keyspace::Keyspace> keyspace,
                 ReplicaWorld& world)
    : options_(options),
      world_(world),
      keyspace_(std::move(keyspace)),
      raft_(options.raft, std::move(recovered)),
      lease_clock_(options.leases),
      applied_(keyspace_->applied()),
      commit_found_(raft_.commit()),
      history_(options.history) {
  ASSERT_CMP(applied_, ==, raft_.snapshot().last.index);
  keyspace_->set_answers({.origin = options_.raft.self, .boot = options_.raft.boot});
  applied_term_ = raft_.snapshot().last.term;
  was_member_ = raft_.membership_at(applied_).contains(options_.raft.self);
  standing_.group = options_.raft.group;
}

void Replica::start(Instant now) {
  catch_up_until_ = now + kCatchUpMax;
  commit_written_ = commit_found_;
  step(now, raft::Start{});
  take_settings(now);
}

void Replica::on_frame(Instant now, NodeId from, ByteView frame) {
  if (!frame.empty() && frame.front() == static_cast<char>(FrameKind::kConsensus)) {
    const Result<raft::OwnedMessage> message = raft::OwnedMessage::decode(frame.substr(1));
    if (!message || message->message().header.from != from) {
      ++counters_.frames_refused;
      return;
    }
    step(now, raft::Receive{.message = message->message()});
    if (output_.refused != raft::Refusal::kNone) ++counters_.messages_refused[output_.refused];
    return;
  }
  const Result<Frame> decoded = decode_frame(frame);
  if (!decoded) {
    ++counters_.frames_refused;
    return;
  }
  std::visit(
      [&](const auto& body) {
        if (body.group != options_.raft.group) {
          ++counters_.frames_refused;
          return;
        }
        on(now, from, body);
      },
      *decoded);
}

void Replica::on_link_up(Instant now, NodeId peer) {
  world_.send(peer, env::Lane::kConsensus, encode(standing_));
  step(now, raft::LinkUp{.peer = peer});
}

void Replica::on_link_broken(Instant now, NodeId peer) {
  // The peer announces its eligibility again when it reconnects.
  if (willing_.erase(peer) > 0) step(now, raft::Willing{.server = peer});
  step(now, raft::LinkBroken{.peer = peer});
}

void Replica::on_storage(Instant now, StorageResult result) {
  std::visit([&](auto& body) { on(now, body); }, result);
}

void Replica::on(Instant now, const Persisted& result) {
  while (!held_.empty() && held_.front().after <= result.sequence) {
    Held& held = held_.front();
    world_.send(held.to, held.lane, std::move(held.frame));
    held_.pop_front();
  }
  step(now, raft::WriteDone{.sequence = result.sequence});
  if (install_ && !install_->loading && install_->after <= result.sequence) {
    install_->loading = true;
    world_.store(LoadJob{.group = options_.raft.group, .mark = install_->mark});
  }
}

void Replica::tick(Instant now) {
  if (raft_.next_deadline() <= now) step(now, raft::Tick{});
}

void Replica::flush(Instant now) {
  dirty_ = false;
  expire_requests(now);
  apply_committed(now);
  if (lease_walk_) walk_leases(now);
  // Work is done in priority order: membership, leases, reads, writes, background tasks.
  flush_changes(now);
  expire_leases(now);
  checkpoint_leases(now);
  flush_round(now);
  flush_writes(now);
  compact_history(now);
  raise_feature_level(now);
  tell_applied(now);
  tell_standing(now);
  hand_over(now);
  // Apply again in case the steps above committed entries, as can happen in a single-server cluster.
  apply_committed(now);
  look_again(now);
  release_reads();
  begin_snapshot(now);
  read_snapshot();
  mark_commit(now);
}

Instant Replica::next_deadline() const {
  Instant deadline = std::min({raft_.next_deadline(), forward_retry_at_, retry_rounds_at_, next_change_deadline(),
                               next_features_deadline(), next_standing_deadline()});
  if (keeps_leases()) {
    const Instant due = expiry_armed_ ? Instant::min() : lease_clock_.next_deadline();
    deadline = std::min(deadline, std::max(due, expiry_not_before_));
    deadline = std::min(deadline, lease_checkpoints_.next_deadline());
  }
  if (leads()) deadline = std::min(deadline, history_checked_at_ + kHistoryCheck);
  if (tells_applied()) deadline = std::min(deadline, applied_told_at_ + kAppliedToldEvery);
  if (!standing_.is_willing() && leads()) deadline = std::min(deadline, hand_over_at_);
  if (commit_unwritten_since_ != kNever) deadline = std::min(deadline, commit_unwritten_since_ + kCommitMarkAlone);
  if (!writes_.empty() || reads_pending_ + keep_alives_pending_ > 0) {
    deadline = std::min(deadline, requests_checked_at_ + kRequestCheck);
  }
  return deadline;
}

bool Replica::has_work() const {
  if (dirty_ || lease_walk_) return true;
  if (taking_ && taking_->reader != nullptr && taking_->pending < options_.snapshot_bytes_pending_max) return true;
  return !install_ && (applying_ || applied_ < raft_.commit());
}

void Replica::step(Instant now, const raft::Input& input) {
  raft_.step(now, input, output_);
  take_output(now);
}

void Replica::take_output(Instant now) {
  if (output_.write) {
    last_write_ = output_.write->sequence;
    world_.store(PersistJob{
        .group = options_.raft.group, .sequence = output_.write->sequence, .batch = batch_of(*output_.write, now)});
  }
  if (output_.install) {
    install_ = {.mark = *output_.install, .after = output_.write->sequence};
  }
  if (output_.chunk) store_chunk(*output_.chunk);
  for (const raft::Outgoing& outgoing : output_.messages) {
    if (std::holds_alternative<raft::SnapshotChunk>(outgoing.message.body)) {
      send_chunk(outgoing.message);
      continue;
    }
    std::string frame(1, static_cast<char>(FrameKind::kConsensus));
    raft::encode(outgoing.message, frame);
    const bool bulk = std::holds_alternative<raft::PullReply>(outgoing.message.body);
    const env::Lane lane = bulk ? env::Lane::kBulk : env::Lane::kConsensus;
    const NodeId to = outgoing.message.header.to;
    if (outgoing.after.value() == 0) {
      world_.send(to, lane, std::move(frame));
    } else {
      // Keep the queue sorted by write sequence. The insertion point is almost always the end.
      auto at = held_.end();
      while (at != held_.begin() && std::prev(at)->after > outgoing.after) --at;
      held_.insert(at, {.after = outgoing.after, .to = to, .lane = lane, .frame = std::move(frame)});
    }
  }
  for (const raft::ReadResult& read : output_.reads) on_round(now, read);
  if (output_.role_changed) {
    if (!leads()) follow_leases();
    if (leads() && !standing_.is_willing()) {
      if (disk_full_) world_.store(UseReserveJob{.group = options_.raft.group});
      plan_hand_over(now);
      if (knows_willing()) hand_over_at_ = now;
      handed_to_ = options_.raft.self;
    }
    // Retry the reads and keep-alives that were waiting for a leader.
    if (raft_.leader().is_set() && retry_rounds_at_ != kNever) retry_rounds_at_ = now;
    clients_->on_role_changed(raft_.status());
  }
}

wal::Batch Replica::batch_of(const raft::Write& write, Instant now) {
  const GroupId group = options_.raft.group;
  wal::Batch batch;
  bool has_configuration = false;
  for (size_t i = 0; i < write.entries.size(); ++i) {
    batch.append(group, write.entries[i]);
    has_configuration |= write.entries[i].type == EntryType::kConfiguration;
  }
  for (size_t i = 0; i < write.fills.size(); ++i) batch.fill(group, write.fills[i]);
  if (write.snapshot) {
    if (write.discard_log) {
      batch.install(group, *write.snapshot);
    } else {
      batch.snapshot(group, *write.snapshot);
      batch.release(group, write.keep_from.prev());
    }
  }
  if (write.vote) batch.vote(group, *write.vote);
  // A configuration is always written with the commit index, so that a restart applies the members' addresses.
  const bool mark_now = write.snapshot || has_configuration;
  if (write.commit > commit_written_ && (now >= commit_written_at_ + kCommitMark || mark_now)) {
    std::vector<Floor> floors = raft_.floors();
    if (floors.size() > wal::kFloorsMax) floors.resize(wal::kFloorsMax);
    batch.commit(group, write.commit, floors);
    commit_written_ = write.commit;
    commit_written_at_ = now;
    commit_unwritten_since_ = kNever;
  }
  // Writes without entries may use the reserved disk space. So may a leader with a full disk, because it accepts only
  // commands that free space.
  if ((write.entries.empty() && write.fills.empty()) || (disk_full_ && leads())) {
    batch.set_urgency(wal::Urgency::kUrgent);
  }
  return batch;
}

void Replica::mark_commit(Instant now) {
  const LogIndex commit = raft_.commit();
  if (commit <= commit_written_) return;
  if (commit_unwritten_since_ == kNever) commit_unwritten_since_ = now;
  if (now < commit_unwritten_since_ + kCommitMarkAlone) return;
  REACHED(commit_marked_alone);
  world_.store(
      PersistJob{.group = options_.raft.group, .sequence = last_write_, .batch = batch_of({.commit = commit}, now)});
}

raft::Refusal Replica::transfer(Instant now, NodeId to) {
  step(now, raft::Transfer{.to = to});
  return output_.refused;
}

void Replica::apply_committed(Instant now) {
  // A snapshot is about to replace the state, and the log may no longer continue from the applied index.
  if (install_) return;
  const LogIndex commit = raft_.commit();
  for (uint32_t count = 0; applied_ < commit && count < options_.entries_per_turn; ++count) {
    if (count % keyspace::Keyspace::kExpectedMax == 0 && !applying_) expect_committed(commit);
    const Entry& entry = raft_.entry(applied_.next());
    if (entry.type == EntryType::kCommand) {
      const bool done = applying_ ? keyspace_->run_slice() : keyspace_->apply(entry.index, entry.term, entry.payload);
      applying_ = !done;
      // A large command continues in the next turn, so that it does not delay heartbeats, votes and keep-alives.
      if (!done) return;
    } else {
      keyspace_->skip(entry.index);
    }
    finish_entry(now, entry);
  }
}

// Passes the next committed commands to the keyspace for prefetching. A single command would not benefit.
void Replica::expect_committed(LogIndex commit) const {
  std::array<ByteView, keyspace::Keyspace::kExpectedMax> commands;
  size_t count = 0;
  for (LogIndex at = applied_.next(); at <= commit && count < commands.size(); at = at.next()) {
    const Entry& entry = raft_.entry(at);
    if (entry.type == EntryType::kCommand) commands[count++] = entry.payload.view();
  }
  if (count > 1) keyspace_->expect(std::span(commands).first(count));
}

void Replica::look_at_membership() {
  const bool is_member = raft_.membership_at(applied_).contains(options_.raft.self);
  was_member_ |= is_member;
  removed_ = was_member_ && !is_member && !raft_.membership().contains(options_.raft.self);
}

void Replica::finish_entry(Instant now, const Entry& entry) {
  applied_ = entry.index;
  applied_bytes_ += entry.payload.size();
  ++counters_.entries_applied;
  if (entry.term > applied_term_) {
    applied_term_ = entry.term;
    on_term_passed(entry.term);
  }
  if (entry.type == EntryType::kCommand) {
    backlog_.note_applied(entry.term, entry.index, entry.payload.size());
    const keyspace::Effects& effects = keyspace_->effects();
    if (lease_clock_.is_leading()) {
      for (const LeaseId id : effects.leases_ended) {
        lease_clock_.end(id);
        lease_checkpoints_.end(id);
      }
      for (const keyspace::RecordChange& change : effects.records) {
        if (const auto lease = lease_of_remaining(change.key)) lease_checkpoints_.note_applied(*lease);
      }
      for (const LeaseId id : effects.leases_started) {
        const auto lease = keyspace_->lease(id);
        if (!lease) continue;
        lease_clock_.start(id, lease->ttl_ms, now);
        lease_checkpoints_.start(id, lease->ttl_ms, now);
      }
      const keyspace::Reply& reply = keyspace_->reply();
      if (reply.error == keyspace::ErrorId::kGuardFailed && reply.header.lease.is_set()) {
        REACHED(lingering_end_again);
        lease_clock_.give_back({reply.header.lease});
      }
    }
    const bool has_records = !effects.records.empty();
    resolve(keyspace_->reply());
    clients_->on_applied(effects);
    if (has_records) take_settings(now);
  }
  if (entry.type == EntryType::kConfiguration) {
    look_at_membership();
  }
  if (!changes_.empty()) follow_changes(entry);
  if (entry.index.value() % options_.entries_per_digest == 0) tell_digest();
  // A new leader renews and expires leases only after applying its first entry (docs/internals/safety.md, rule 2).
  if (leads() && applied_term_ == raft_.term() && !lease_clock_.is_leading()) lead_leases(now);
}

// Reloads the feature level and the settings from the keyspace.
void Replica::take_settings(Instant now) {
  const std::optional<uint64_t> level = node::feature_level(*keyspace_);
  feature_level_ = std::max(feature_level_, level.value_or(0));
  if (!level || *level > options_.feature_level_max) world_.on_outdated(level.value_or(0));
  const bool clock_lease = clock_lease_reads(*keyspace_);
  if (clock_lease == clock_lease_reads_) return;
  clock_lease_reads_ = clock_lease;
  step(now, raft::ClockLease{.enabled = clock_lease});
}

void Replica::lead_leases(Instant now) {
  lease_clock_.lead(now);
  lease_walk_ = LeaseId(INT64_MIN);
}

// Sets the deadlines of the next batch of existing leases. A lease granted during the load may get its full TTL twice,
// which is safe because it can only expire later.
void Replica::walk_leases(Instant now) {
  // During a large command the keyspace shows the old state, which would revive leases that the command ended.
  if (keyspace_->is_busy()) return;
  const std::vector<keyspace::LeaseInfo> leases = keyspace_->leases(*lease_walk_, kLeasesPerStep);
  for (const keyspace::LeaseInfo& lease : leases) {
    int64_t remaining_ms = lease.ttl_ms;
    if (lease.ttl_ms > kCheckpointTtlMsAbove) {
      const keyspace::Record* record = keyspace_->record(remaining_record_key(lease.id));
      const auto kept = record == nullptr ? std::nullopt : decode_remaining(record->value);
      if (kept) remaining_ms = std::min(remaining_ms, *kept);
    }
    lease_clock_.inherit(lease.id, remaining_ms, now);
    lease_checkpoints_.start(lease.id, lease.ttl_ms, now);
  }
  if (leases.size() == kLeasesPerStep) {
    lease_walk_ = leases.back().id;
  } else {
    lease_walk_.reset();
    retry_rounds_at_ = std::min(retry_rounds_at_, now);
  }
}

void Replica::follow_leases() {
  lease_clock_.stop();
  lease_checkpoints_.stop();
  lease_walk_.reset();
  expiry_armed_ = false;
}

void Replica::expire_leases(Instant now) {
  if (!keeps_leases() || std::max(lease_clock_.next_deadline(), expiry_not_before_) > now) return;
  if (!expiry_armed_) {
    // Process one more turn of input first, which may contain a keep-alive (docs/internals/safety.md, rule 2).
    expiry_armed_ = true;
    return;
  }
  expiry_armed_ = false;
  due_.clear();
  lease_clock_.take_due(now, keyspace::kExpireLeasesMax, due_);
  end_lingering(now, due_);
  if (due_.empty()) return;
  std::string body;
  keyspace::encode_expire(due_, body);
  if (propose_end(now, {.kind = keyspace::CommandKind::kLeaseExpire, .term = raft_.term()}, body)) {
    counters_.leases_expired += due_.size();
  } else {
    lease_clock_.give_back(due_);
  }
}

bool Replica::propose_end(Instant now, const keyspace::CommandHeader& header, ByteView body) {
  const SharedBytes command = keyspace::encode_command(header, body);
  step(now, raft::Propose{.commands = {&command, 1}});
  if (output_.proposal->refusal != raft::Refusal::kNone) {
    REACHED(lease_ends_not_taken);
    expiry_not_before_ = now + kExpiryRetry;
    return false;
  }
  note_proposed(now, command.size());
  return true;
}

// Removes from `due` the sessions whose locks have a lock delay, and proposes a separate command to end each
// (layers/session_end.h). The command names the lease, so that the expiry is retried if its guards fail.
void Replica::end_lingering(Instant now, std::vector<LeaseId>& due) {
  const keyspace::KeyspaceView view(*keyspace_);
  std::vector<LeaseId> later;
  size_t ended = 0;
  std::erase_if(due, [&](LeaseId lease) {
    if (!layers::may_linger(view, lease)) return false;
    // Keys cannot be inspected while a large command is being applied.
    if (keyspace_->is_busy() || ended == kLingeringEndsPerTurn) {
      later.push_back(lease);
      return true;
    }
    const std::optional<std::string> body = layers::encode_lingering_end(view, lease);
    if (!body) return false;
    const keyspace::CommandHeader header{
        .kind = keyspace::CommandKind::kInternal, .term = raft_.term(), .lease = lease};
    if (propose_end(now, header, *body)) {
      ++ended;
      ++counters_.leases_expired;
    } else {
      later.push_back(lease);
    }
    return true;
  });
  if (later.empty()) return;
  lease_clock_.give_back(later);
  expiry_not_before_ = std::max(expiry_not_before_, now + kLingeringRetry);
}

// Replicates the remaining time of long leases for the benefit of the next leader.
void Replica::checkpoint_leases(Instant now) {
  if (!keeps_leases() || lease_checkpoints_.next_deadline() > now) return;
  for (const LeaseId lease : lease_checkpoints_.take_due(now, kCheckpointsPerTurn)) {
    // A lease without remaining time is about to expire and needs no checkpoint.
    const auto remaining_ms = lease_clock_.remaining_ms(lease, now);
    if (remaining_ms) (void)propose_remaining(now, lease, remaining_ms);
  }
}

bool Replica::propose_remaining(Instant now, LeaseId lease, std::optional<int64_t> remaining_ms) {
  layers::CommandBuilder command;
  const std::string key = remaining_record_key(lease);
  command.if_lease(lease);
  if (remaining_ms) {
    command.put_record(key, encode_remaining(*remaining_ms), lease);
  } else {
    command.erase_record(key);
  }
  const SharedBytes bytes =
      keyspace::encode_command({.kind = keyspace::CommandKind::kInternal, .term = raft_.term()}, command.build());
  step(now, raft::Propose{.commands = {&bytes, 1}});
  if (output_.proposal->refusal != raft::Refusal::kNone) return false;
  note_proposed(now, bytes.size());
  lease_checkpoints_.note_proposed(lease);
  return true;
}

// Proposes a compaction if one is due. The command is valid only in this term (docs/internals/safety.md, rule 6).
void Replica::compact_history(Instant now) {
  const Term term = raft_.term();
  if (!leads() || now < history_checked_at_ + kHistoryCheck) return;
  history_checked_at_ = now;
  if (applied_term_ != term || keyspace_->is_busy()) return;
  const std::optional<Revision> revision = history_.due(now, *keyspace_);
  if (!revision) return;
  REACHED(history_compacted);
  std::string body;
  ByteWriter writer(body);
  writer.fixed<uint8_t>(0x08);  // CompactionRequest.revision
  writer.varint(static_cast<uint64_t>(revision->value()));
  const SharedBytes command = keyspace::encode_command({.kind = keyspace::CommandKind::kCompact, .term = term}, body);
  step(now, raft::Propose{.commands = {&command, 1}});
  if (output_.proposal->refusal != raft::Refusal::kNone) return;  // a later check retries
  note_proposed(now, command.size());
  ++counters_.compactions_proposed;
}

void Replica::tell_digest() {
  const StateDigest state{.group = options_.raft.group, .index = applied_, .digest = keyspace_->digest()};
  send_to_others(env::Lane::kForward, encode(state));
  take_verdict(digests_.note_own(state.index, state.digest, raft_.membership()), state.index);
}

void Replica::on(Instant, NodeId from, const StateDigest& frame) {
  if (!raft_.membership().contains(from)) return;
  take_verdict(digests_.note_peer(from, frame.index, frame.digest, raft_.membership()), frame.index);
}

void Replica::send_to_others(env::Lane lane, const std::string& frame) {
  for (const Member& member : raft_.membership().members()) {
    if (member.id != options_.raft.self) world_.send(member.id, lane, frame);
  }
}

void Replica::take_verdict(DigestComparison::Verdict verdict, LogIndex index) {
  if (verdict == DigestComparison::Verdict::kNone) return;
  ++counters_.digests_different;
  if (verdict == DigestComparison::Verdict::kOdd) world_.on_diverged(index);
}

bool Replica::is_lagging(Instant now) const {
  const raft::Status status = raft_.status();
  return !leads() && status.leader.is_set() && lag_.is_lagging(now, status.term, applied_);
}

// Broadcasts the leader's applied index. It uses the consensus lane so that it overtakes queued bulk data.
void Replica::tell_applied(Instant now) {
  if (!tells_applied() || now < applied_told_at_ + kAppliedToldEvery) return;
  applied_told_at_ = now;
  send_to_others(env::Lane::kConsensus,
                 encode(AppliedUpTo{.group = options_.raft.group, .term = raft_.term(), .index = applied_}));
}

void Replica::on(Instant now, NodeId from, const AppliedUpTo& frame) {
  if (frame.term != raft_.term() || from != raft_.leader()) return;
  lag_.note(now, frame.term, frame.index);
}

void Replica::expire_requests(Instant now) {
  if (removed_) {
    requests_checked_at_ = now;
    // A removed server receives no more entries, so its pending requests can never complete.
    expire_writes(kNever);
    expire_rounds(kNever);
    return;
  }
  if (now < requests_checked_at_ + kRequestCheck) return;
  requests_checked_at_ = now;
  expire_writes(now);
  expire_rounds(now);
}

}  // namespace conclave::node
