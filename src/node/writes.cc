#include <algorithm>
#include <utility>

#include "base/assert.h"
#include "base/mark.h"
#include "node/replica.h"

namespace conclave::node {
namespace {

// The target size of a frame of forwarded commands. Larger frames do not improve throughput.
constexpr size_t kForwardBytes = size_t{1} << 20;

size_t place_of(WriteLane lane) {
  return static_cast<size_t>(lane);
}

// Returns the queue limit for a lane. See ReplicaOptions::writes_pending_max.
size_t limit_of(size_t limit, WriteLane lane) {
  return lane == WriteLane::kRelease ? limit + limit / 4 : limit;
}

}  // namespace

WriteLane lane_of(keyspace::CommandKind kind, ByteView body) {
  switch (kind) {
    case keyspace::CommandKind::kInternal:
      return keyspace::adds_nothing(body) ? WriteLane::kRelease : WriteLane::kWrite;
    case keyspace::CommandKind::kDeleteRange:
    case keyspace::CommandKind::kCompact:
    case keyspace::CommandKind::kLeaseRevoke:
    case keyspace::CommandKind::kLeaseExpire:
      return WriteLane::kRelease;
    default:
      return WriteLane::kWrite;
  }
}

void Replica::write(Instant now, Ticket ticket, keyspace::CommandHeader header, ByteView body) {
  ASSERT(ticket != 0);
  if (removed_) {
    clients_->on_write_refused(ticket, RequestRefusal::kNoLeader);
    return;
  }
  header.origin = options_.raft.self;
  header.boot = options_.raft.boot;
  header.request = last_request_ + 1;
  SharedBytes command = keyspace::encode_command(header, body);
  if (command.size() > kEntryBytesMax) {
    clients_->on_write_refused(ticket, RequestRefusal::kTooLarge);
    return;
  }
  const WriteLane lane = lane_of(header.kind, body);
  if (writes_.size() >= limit_of(options_.writes_pending_max, lane) ||
      write_bytes_ + command.size() > limit_of(options_.write_bytes_pending_max, lane)) {
    REACHED(write_queue_full);
    clients_->on_write_refused(ticket, RequestRefusal::kOverloaded);
    return;
  }
  ++last_request_;
  write_bytes_ += command.size();
  writes_.add(
      last_request_,
      {.ticket = ticket, .command = std::move(command), .deadline = now + options_.request_timeout, .lane = lane});
  waiting_[place_of(lane)].push_back(last_request_);
  dirty_ = true;
}

void Replica::flush_writes(Instant now) {
  const raft::Status status = raft_.status();
  if (forward_retry_at_ <= now) {
    forward_retry_at_ = kNever;
    if (!forwarded_.empty() && !leads() && forward_term_ == status.term) {
      const uint64_t oldest = forwarded_.next(0);
      if (status.leader.is_set() && oldest < forward_retry_before_) {
        REACHED(forward_sent_again);
        resend(now, oldest);
      } else {
        // Either the pending writes are recent or the leader is out of contact. Keep the timer running: the leader may
        // return in the same term, and a full queue may block the new writes that would reveal the gap to it.
        await_forwarded(now);
      }
    }
  }
  for (const WriteLane lane : {WriteLane::kRelease, WriteLane::kWrite}) {
    if (waiting_[place_of(lane)].empty()) continue;
    if (leads()) {
      propose(now, lane);
    } else if (raft_.leader().is_set()) {
      forward(now, lane);
    }
  }
}

std::optional<RequestRefusal> Replica::refusal_of(Instant now, WriteLane lane, size_t bytes) const {
  const bool release = lane == WriteLane::kRelease;
  if (disk_full_ && !release) return RequestRefusal::kNoSpace;
  const Term term = raft_.term();
  const size_t undone = backlog_.bytes(term);
  const size_t limit = options_.raft.uncommitted_bytes_max;
  if (undone > 0 && undone + bytes > (release ? limit : limit / 4 * 3)) return RequestRefusal::kOverloaded;
  if (backlog_.age(now, term) > (release ? options_.request_timeout : options_.request_timeout / 2)) {
    REACHED(backlog_too_old);
    return RequestRefusal::kOverloaded;
  }
  return std::nullopt;
}

void Replica::note_proposed(Instant now, size_t bytes) {
  const raft::Status status = raft_.status();
  backlog_.note_proposed(now, status.term, status.last.index, bytes);
}

void Replica::refuse_waiting(WriteLane lane, size_t count, RequestRefusal refusal) {
  // Dequeue first, because the callbacks may submit new writes.
  std::deque<uint64_t>& waiting = waiting_[place_of(lane)];
  const auto end = waiting.begin() + static_cast<ptrdiff_t>(count);
  const std::vector<uint64_t> refused(waiting.begin(), end);
  waiting.erase(waiting.begin(), end);
  for (const uint64_t request : refused) {
    const Ticket ticket = writes_.at(request).ticket;
    forget(request);
    clients_->on_write_refused(ticket, refusal);
  }
}

// Proposes up to one turn's worth of queued writes, in batches that fit into a log write.
void Replica::propose(Instant now, WriteLane lane) {
  const std::deque<uint64_t>& waiting = waiting_[place_of(lane)];
  size_t left = std::min<size_t>(waiting.size(), options_.entries_per_turn);
  while (left > 0) {
    const std::optional<size_t> taken = propose_batch(now, lane, left);
    // During a leadership transfer, the writes stay queued for the next leader.
    if (!taken) return;
    left -= *taken;
  }
  // Request another turn for the remaining writes.
  if (!waiting.empty()) dirty_ = true;
}

// Proposes or refuses between one and `count` queued writes and returns their number. Returns nullopt if Raft currently
// accepts no proposals.
std::optional<size_t> Replica::propose_batch(Instant now, WriteLane lane, size_t count) {
  std::deque<uint64_t>& waiting = waiting_[place_of(lane)];
  std::vector<SharedBytes> commands;
  size_t bytes = 0;
  std::optional<RequestRefusal> refusal;
  while (commands.size() < count) {
    const SharedBytes& command = writes_.at(waiting[commands.size()]).command;
    if (!commands.empty() && bytes + command.size() > options_.batch_bytes_max) break;
    refusal = refusal_of(now, lane, bytes + command.size());
    if (refusal) break;
    bytes += command.size();
    commands.push_back(command);
  }
  if (!commands.empty()) {
    step(now, raft::Propose{.commands = commands});
    const raft::ProposalResult result = *output_.proposal;
    if (result.refusal == raft::Refusal::kOverloaded) {
      refuse_waiting(lane, count, RequestRefusal::kOverloaded);
      return count;
    }
    if (result.refusal != raft::Refusal::kNone) return std::nullopt;
    note_proposed(now, bytes);
    for (size_t i = 0; i < commands.size(); ++i) writes_.at(waiting[i]).term = result.term;
    counters_.writes_proposed += commands.size();
    waiting.erase(waiting.begin(), waiting.begin() + static_cast<ptrdiff_t>(commands.size()));
  }
  if (!refusal) return commands.size();
  refuse_waiting(lane, count - commands.size(), *refusal);
  return count;
}

void Replica::forward(Instant now, WriteLane lane) {
  const Term term = raft_.term();
  if (forward_term_ != term) {
    forward_term_ = term;
    forward_next_ = 1;
    resent_before_ = 0;
    forwarded_.clear();
  }
  const uint64_t first = forward_next_;
  std::deque<uint64_t>& waiting = waiting_[place_of(lane)];
  for (const uint64_t request : waiting) {
    PendingWrite& write = writes_.at(request);
    write.term = term;
    write.number = forward_next_++;
    forwarded_.add(write.number, request);
  }
  counters_.writes_forwarded += waiting.size();
  waiting.clear();
  send_forwarded(now, first);
}

void Replica::resend(Instant now, uint64_t from) {
  resent_before_ = forward_next_;
  send_forwarded(now, from);
}

// Sends all pending forwarded writes from sequence number `from` on. Each frame holds writes of one lane, because the
// leader applies one lane's limits to the whole frame.
void Replica::send_forwarded(Instant now, uint64_t from) {
  std::vector<ByteView> commands;
  uint64_t first = 0;
  size_t bytes = 0;
  WriteLane lane = WriteLane::kWrite;
  auto send = [&] {
    if (!commands.empty()) send_forward(first, commands);
    commands.clear();
    bytes = 0;
  };
  for (uint64_t at = forwarded_.next(from); at != Numbered<uint64_t>::kNone; at = forwarded_.next(at + 1)) {
    const PendingWrite& write = writes_.at(forwarded_.at(at));
    const ByteView command = write.command.view();
    const bool follows = !commands.empty() && at == first + commands.size() && write.lane == lane;
    if (!follows || commands.size() >= kForwardCommandsMax || bytes + command.size() > kForwardBytes) {
      send();
      first = at;
      lane = write.lane;
    }
    commands.push_back(command);
    bytes += command.size();
  }
  send();
  if (forward_retry_at_ == kNever && !forwarded_.empty()) await_forwarded(now);
}

void Replica::await_forwarded(Instant now) {
  forward_retry_at_ = now + options_.forward_retry;
  forward_retry_before_ = forward_next_;
}

void Replica::send_forward(uint64_t first, const std::vector<ByteView>& commands) {
  world_.send(raft_.leader(), env::Lane::kForward,
              encode(Forward{.group = options_.raft.group,
                             .term = forward_term_,
                             .boot = options_.raft.boot,
                             .first = first,
                             .commands = commands}));
}

void Replica::on(Instant now, NodeId from, const Forward& frame) {
  const raft::Status status = raft_.status();
  // Ignore frames for another term or leader. The sender learns the outcome from the log.
  if (!leads() || frame.term != status.term) return;
  if (sources_term_ != status.term) {
    sources_.clear();
    sources_term_ = status.term;
  }
  if (!raft_.membership().contains(from)) {
    ++counters_.frames_refused;
    return;
  }
  ForwardSource& source = sources_[from];
  if (frame.boot < source.boot) return;
  if (frame.boot > source.boot) source = {.boot = frame.boot};
  ForwardReply reply{.group = options_.raft.group, .term = status.term, .boot = frame.boot, .next = source.next};
  if (frame.first > source.next) {
    REACHED(forward_gap);
    world_.send(from, env::Lane::kForward, encode(reply));
    return;
  }
  const uint64_t skip = source.next - frame.first;
  if (skip >= frame.commands.size()) {
    // The whole frame is a duplicate. The reply stops the sender from resending it.
    world_.send(from, env::Lane::kForward, encode(reply));
    return;
  }
  std::vector<SharedBytes> commands;
  commands.reserve(frame.commands.size() - skip);
  WriteLane lane = WriteLane::kRelease;
  for (size_t i = skip; i < frame.commands.size(); ++i) {
    keyspace::Command command;
    const bool good = frame.commands[i].size() <= kEntryBytesMax &&
                      keyspace::decode_command(frame.commands[i], command) && command.header.origin == from &&
                      command.header.boot == frame.boot;
    if (!good) {
      ++counters_.frames_refused;
      return;
    }
    if (lane_of(command.header.kind, command.body) != WriteLane::kRelease) lane = WriteLane::kWrite;
    commands.push_back(SharedBytes::copy_of(frame.commands[i]));
  }
  for (size_t at = 0; at < commands.size();) {
    size_t bytes = commands[at].size();
    size_t end = at + 1;
    while (end < commands.size() && bytes + commands[end].size() <= options_.batch_bytes_max) {
      bytes += commands[end++].size();
    }
    const std::optional<RequestRefusal> refused = refusal_of(now, lane, bytes);
    raft::Refusal refusal = raft::Refusal::kOverloaded;
    if (!refused) {
      step(now, raft::Propose{.commands = std::span(commands).subspan(at, end - at)});
      refusal = output_.proposal->refusal;
    }
    if (refusal == raft::Refusal::kNone) {
      note_proposed(now, bytes);
      source.next += end - at;
      at = end;
      continue;
    }
    if (refusal == raft::Refusal::kOverloaded) {
      // Skip these sequence numbers permanently, so that a delayed duplicate is not accepted after the refusal.
      REACHED(forward_refused);
      reply.refused_first = source.next;
      reply.refused_count = commands.size() - at;
      reply.no_space = refused == RequestRefusal::kNoSpace;
      source.next += reply.refused_count;
      reply.next = source.next;
      world_.send(from, env::Lane::kForward, encode(reply));
    }
    // Any other refusal means that leadership is being transferred. The sender will retry with the next leader.
    return;
  }
}

void Replica::on(Instant now, NodeId, const ForwardReply& frame) {
  if (frame.boot != options_.raft.boot || frame.term != forward_term_) return;
  constexpr uint64_t kNone = Numbered<uint64_t>::kNone;
  for (uint64_t at = forwarded_.next(frame.refused_first);
       at != kNone && at - frame.refused_first < frame.refused_count; at = forwarded_.next(at + 1)) {
    const uint64_t request = forwarded_.at(at);
    const Ticket ticket = writes_.at(request).ticket;
    forget(request);
    if (ticket == 0) continue;
    clients_->on_write_refused(ticket, frame.no_space ? RequestRefusal::kNoSpace : RequestRefusal::kOverloaded);
  }
  // Drop the writes that the leader has accepted and whose clients no longer wait.
  for (uint64_t at = forwarded_.next(0); at != kNone && at < frame.next; at = forwarded_.next(at + 1)) {
    const uint64_t request = forwarded_.at(at);
    if (writes_.at(request).ticket == 0) forget(request);
  }
  // The write that the leader expects was lost, so resend it unless a recent resend covers it. The leader also replies
  // to every duplicate frame, so resending on each reply would multiply the traffic.
  if (frame.next > resent_before_ && forwarded_.find(frame.next) != nullptr && raft_.leader().is_set() && !leads() &&
      raft_.term() == forward_term_) {
    resend(now, frame.next);
  }
}

void Replica::resolve(const keyspace::Reply& reply) {
  if (reply.header.origin != options_.raft.self || reply.header.boot != options_.raft.boot) return;
  const PendingWrite* const found = writes_.find(reply.header.request);
  if (found == nullptr) return;
  const Ticket ticket = found->ticket;
  forget(reply.header.request);
  if (ticket != 0) clients_->on_write_applied(ticket, reply);
}

// Called when the first entry of `term` is applied. Pending writes from earlier terms can no longer appear in the log,
// so they are safe to propose again (docs/internals/safety.md, rule 4).
void Replica::on_term_passed(Term term) {
  std::array<std::vector<uint64_t>, kWriteLanes> again;
  for (uint64_t at = writes_.next(0); at != Numbered<PendingWrite>::kNone; at = writes_.next(at + 1)) {
    PendingWrite& write = writes_.at(at);
    if (write.term.value() == 0 || write.term >= term) continue;
    if (write.number != 0 && forward_term_ == write.term) forwarded_.erase(write.number);
    if (write.ticket == 0) {
      // The client has already received the outcome "unknown".
      forget(at);
      continue;
    }
    REACHED(proposal_passed_by);
    write.term = Term();
    write.number = 0;
    again[place_of(write.lane)].push_back(at);
  }
  for (size_t lane = 0; lane < kWriteLanes; ++lane) {
    if (again[lane].empty()) continue;
    again[lane].insert(again[lane].end(), waiting_[lane].begin(), waiting_[lane].end());
    std::ranges::sort(again[lane]);
    waiting_[lane].assign(again[lane].begin(), again[lane].end());
  }
}

void Replica::forget(uint64_t request) {
  const PendingWrite& write = writes_.at(request);
  if (write.number != 0 && write.term == forward_term_) forwarded_.erase(write.number);
  write_bytes_ -= write.command.size();
  writes_.erase(request);
}

void Replica::expire_writes(Instant now) {
  // All requests have the same timeout, so they are ordered by deadline.
  for (uint64_t at = writes_.next(0); at != Numbered<PendingWrite>::kNone; at = writes_.next(at + 1)) {
    PendingWrite& write = writes_.at(at);
    if (write.deadline > now) break;
    if (write.ticket == 0) continue;
    const Ticket ticket = std::exchange(write.ticket, 0);
    if (write.term.value() == 0) {
      std::deque<uint64_t>& waiting = waiting_[place_of(write.lane)];
      const auto place = std::ranges::lower_bound(waiting, at);
      ASSERT(place != waiting.end() && *place == at);
      waiting.erase(place);
      forget(at);
      clients_->on_write_refused(ticket, RequestRefusal::kNoLeader);
    } else {
      // The leader accepts sequence numbers only in order, so keep the write until it is applied or its term ends.
      REACHED(write_outcome_unknown);
      clients_->on_write_unknown(ticket);
    }
  }
}

}  // namespace conclave::node
