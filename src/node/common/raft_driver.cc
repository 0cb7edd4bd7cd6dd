#include "node/common/raft_driver.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <variant>
#include <vector>

#include "base/mark.h"
#include "raft/codec.h"

namespace conclave::node {

namespace {

// The commit index is persisted so that a restarted server knows which entries it may have served. It is added to other
// writes every kCommitPiggybackInterval, and gets a write of its own after kCommitWriteDelayMax.
constexpr Duration kCommitPiggybackInterval = std::chrono::milliseconds(50);
constexpr Duration kCommitWriteDelayMax = std::chrono::milliseconds(100);
// This is less than what Raft excuses a busy disk for, so load alone does not make the leader give up.
constexpr size_t kUnsyncedBytesMax = size_t{32} << 20;

}  // namespace

RaftDriver::RaftDriver(ReplicaContext& context, RecoveredState&& recovered, Listener& listener)
    : context_(context),
      options_(context.options),
      host_(context.host),
      listener_(listener),
      raft_(options_.raft, std::move(recovered)),
      last_written_commit_index_(raft_.commit()) {}

Instant RaftDriver::next_deadline() const {
  const Instant commit_due =
      commit_unwritten_since_ != kNever ? commit_unwritten_since_ + kCommitWriteDelayMax : kNever;
  return std::min(raft_.next_deadline(), commit_due);
}

void RaftDriver::step(Instant now, const raft::Input& input) {
  // An event that carries the start of the turn may follow a frame, which has a later time.
  latest_time_ = std::max(latest_time_, now);
  raft_.step(latest_time_, input, output_);
  process_output(latest_time_);
}

void RaftDriver::on_message(Instant now, NodeId from, ByteView frame) {
  const Result<raft::OwnedMessage> message = raft::OwnedMessage::decode(frame.substr(1));
  if (!message || message->message().header.from != from) {
    ++context_.counters.frames_refused;
    return;
  }
  step(now, raft::Receive{.message = message->message()});
  if (output_.refused != raft::Refusal::kNone) ++context_.counters.messages_refused[output_.refused];
}

void RaftDriver::on(Instant now, const WritePersisted& result) {
  while (!deferred_messages_.empty() && deferred_messages_.front().after <= result.sequence) {
    DeferredMessage& held = deferred_messages_.front();
    host_.send(held.to, held.lane, std::move(held.frame));
    deferred_messages_.pop_front();
  }
  while (!unsynced_writes_.empty() && unsynced_writes_.front().first <= result.sequence) {
    unsynced_bytes_ -= unsynced_writes_.front().second;
    unsynced_writes_.pop_front();
  }
  disk_silent_since_ = unsynced_writes_.empty() ? kNever : now;
  step(now, raft::WriteDone{.sequence = result.sequence});
}

raft::Refusal RaftDriver::transfer(Instant now, NodeId to) {
  step(now, raft::Transfer{.to = to});
  return output_.refused;
}

void RaftDriver::persist_commit_index(Instant now) {
  const LogIndex commit = raft_.commit();
  if (commit <= last_written_commit_index_) return;
  if (commit_unwritten_since_ == kNever) commit_unwritten_since_ = now;
  if (now < commit_unwritten_since_ + kCommitWriteDelayMax) return;
  REACHED(commit_marked_alone);
  host_.store(PersistJob{.sequence = last_write_, .batch = make_batch({.commit = commit}, now)});
}

void RaftDriver::broadcast(env::Lane lane, const std::string& frame) {
  for (const Member& member : raft_.membership().members()) {
    if (member.id != options_.raft.self) host_.send(member.id, lane, frame);
  }
}

MemberCondition RaftDriver::condition_of(NodeId member) const {
  const auto found = conditions_.find(member);
  return found == conditions_.end() ? MemberCondition() : found->second;
}

void RaftDriver::set_condition(Instant now, NodeId member, std::optional<MemberCondition> condition) {
  conditions_.erase(member);
  if (condition) conditions_.emplace(member, *condition);
  // Raft knows by itself whether the member answers and keeps up.
  const MemberStatus status{.condition = condition_of(member)};
  step(now, raft::WillingToLead{
                .server = member, .willing_to_lead = status.can_lead(), .may_be_promoted = status.can_be_promoted()});
}

bool RaftDriver::takes_only_releases() const {
  const auto is_full_voter = [this](const auto& announced) {
    const auto& [member, condition] = announced;
    return condition.storage == StorageState::kLogFull && raft_.membership().has_role(member, MemberRole::kVoter);
  };
  const auto can_commit = [this](NodeId voter, Incarnation) { return status_of(latest_time_, voter).can_commit(); };
  return is_log_full() ||
         (std::ranges::any_of(conditions_, is_full_voter) && !raft::has_quorum(raft_.membership(), can_commit));
}

std::optional<RequestRefusal> RaftDriver::check_admission(Instant now, WriteLane lane, size_t bytes) const {
  const bool release = lane == WriteLane::kRelease;
  if (!release && takes_only_releases()) return RequestRefusal::kNoSpace;
  if (!release && bytes >= options_.bulk_write_bytes_min && unsynced_bytes_ >= kUnsyncedBytesMax) {
    return RequestRefusal::kOverloaded;
  }
  const Term term = raft_.term();
  const size_t backlog_bytes = backlog_.bytes(term);
  const size_t limit = options_.raft.uncommitted_bytes_max;
  if (backlog_bytes > 0 && backlog_bytes + bytes > (release ? limit : limit / 4 * 3)) {
    return RequestRefusal::kOverloaded;
  }
  if (backlog_.age(now, term) > (release ? options_.request_timeout : options_.request_timeout / 2)) {
    REACHED(backlog_too_old);
    return RequestRefusal::kOverloaded;
  }
  return std::nullopt;
}

raft::Refusal RaftDriver::propose_commands(Instant now, std::span<const SharedBytes> commands) {
  step(now, raft::Propose{.commands = commands});
  if (output_.proposal->refusal != raft::Refusal::kNone) return output_.proposal->refusal;
  size_t bytes = 0;
  for (const SharedBytes& command : commands) bytes += command.size();
  backlog_.record_proposed(now, raft_.term(), raft_.log().last_index(), bytes);
  return raft::Refusal::kNone;
}

void RaftDriver::process_output(Instant now) {
  if (output_.write) {
    last_write_ = output_.write->sequence;
    size_t bytes = 0;
    for (size_t i = 0; i < output_.write->entries.size(); ++i) bytes += output_.write->entries[i].payload.size();
    unsynced_writes_.emplace_back(last_write_, bytes);
    unsynced_bytes_ += bytes;
    disk_silent_since_ = std::min(disk_silent_since_, now);
    host_.store(PersistJob{.sequence = output_.write->sequence,
                           .batch = make_batch(*output_.write, now),
                           .releases_through = output_.write->snapshot ? output_.write->keep_from.prev() : LogIndex()});
  }
  if (output_.install || output_.chunk) listener_.on_snapshot_received(output_);
  for (const raft::OutgoingMessage& outgoing : output_.messages) {
    if (std::holds_alternative<raft::SnapshotChunk>(outgoing.message.body)) {
      listener_.on_chunk_needed(outgoing.message);
      continue;
    }
    std::string frame(1, static_cast<char>(FrameKind::kConsensus));
    raft::encode(outgoing.message, frame);
    const bool bulk = std::holds_alternative<raft::FetchReply>(outgoing.message.body);
    const env::Lane lane = bulk ? env::Lane::kBulk : env::Lane::kConsensus;
    const NodeId to = outgoing.message.header.to;
    if (outgoing.after.value() == 0) {
      host_.send(to, lane, std::move(frame));
    } else {
      // Keep the queue sorted by write sequence. The insertion point is almost always the end.
      auto at = deferred_messages_.end();
      while (at != deferred_messages_.begin() && std::prev(at)->after > outgoing.after) --at;
      deferred_messages_.insert(at, {.after = outgoing.after, .to = to, .lane = lane, .frame = std::move(frame)});
    }
  }
  for (const raft::ReadResult& read : output_.reads) listener_.on_read_result(now, read);
  if (output_.role_changed) listener_.on_role_changed(now);
}

wal::Batch RaftDriver::make_batch(const raft::Write& write, Instant now) {
  wal::Batch batch;
  batch.reserve(write.entries.size() + 1);
  bool has_configuration = false;
  for (size_t i = 0; i < write.entries.size(); ++i) {
    const Entry& entry = write.entries[i];
    batch.append(kRaftGroup, entry);
    has_configuration |= entry.type == EntryType::kConfiguration;
  }
  for (size_t i = 0; i < write.repaired_entries.size(); ++i) batch.fill(kRaftGroup, write.repaired_entries[i]);
  if (write.snapshot) {
    if (write.discard_log) {
      batch.install(kRaftGroup, *write.snapshot);
    } else {
      batch.snapshot(kRaftGroup, *write.snapshot);
      batch.release(kRaftGroup, write.keep_from.prev());
    }
  }
  if (write.vote) batch.vote(kRaftGroup, *write.vote);
  // A configuration is always written with the commit index, so that a restart applies the members' addresses.
  const bool mark_now = write.snapshot || has_configuration;
  if (write.commit > last_written_commit_index_ && (now >= commit_written_at_ + kCommitPiggybackInterval || mark_now)) {
    std::vector<DurableWatermark> durable_watermarks = raft_.durable_watermarks();
    if (durable_watermarks.size() > wal::kWatermarksMax) durable_watermarks.resize(wal::kWatermarksMax);
    batch.commit(kRaftGroup, write.commit, durable_watermarks);
    last_written_commit_index_ = write.commit;
    commit_written_at_ = now;
    commit_unwritten_since_ = kNever;
  }
  // A write without entries may use the reserved disk space. A leader with a full disk may use it for entries too,
  // because that leader accepts only commands that free space.
  if ((write.entries.empty() && write.repaired_entries.empty()) || (is_leader() && is_log_full())) {
    batch.set_urgency(wal::Urgency::kUrgent);
  }
  return batch;
}

}  // namespace conclave::node
