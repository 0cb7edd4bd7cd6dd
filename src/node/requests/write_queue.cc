#include "node/requests/write_queue.h"

#include <algorithm>
#include <utility>

#include "base/assert.h"
#include "base/mark.h"
#include "keyspace/commands/internal_command.h"
#include "node/membership/placement.h"

namespace conclave::node {

namespace {

// The target size of a frame of forwarded commands. Larger frames do not improve throughput.
constexpr size_t kForwardFrameBytesMax = size_t{1} << 20;

size_t lane_index(WriteLane lane) {
  return static_cast<size_t>(lane);
}

// Returns the queue limit for a lane. See ReplicaOptions::writes_pending_max.
size_t lane_limit(size_t limit, WriteLane lane) {
  if (lane == WriteLane::kBulk) return limit - limit / 4;
  return lane == WriteLane::kRelease ? limit + limit / 4 : limit;
}

// Returns a command that changes nothing, and that every release accepts and applies.
SharedBytes empty_command(const raft::Options& origin, uint64_t request) {
  std::string body;
  keyspace::encode(keyspace::InternalCommand(), body);
  return keyspace::encode_command(
      {.kind = keyspace::CommandKind::kInternal, .origin = origin.self, .boot = origin.boot, .request = request}, body);
}

}  // namespace

WriteQueue::WriteQueue(ReplicaContext& context, RaftDriver& driver, const AppliedState& state, Snapshotter& snapshotter)
    : context_(context),
      driver_(driver),
      state_(state),
      snapshotter_(snapshotter),
      options_(context.options),
      host_(context.host),
      raft_(driver.raft()),
      window_(options_.write_window) {}

void WriteQueue::write(Instant now, RequestId request_id, keyspace::CommandHeader header, ByteView body) {
  ASSERT(request_id != 0);
  if (state_.is_removed()) {
    context_.clients->on_write_refused(request_id, RequestRefusal::kNoLeader);
    return;
  }
  header.origin = options_.raft.self;
  header.boot = options_.raft.boot;
  header.request = last_request_number_ + 1;
  SharedBytes command = keyspace::encode_command(header, body);
  if (command.size() > kEntryBytesMax) {
    context_.clients->on_write_refused(request_id, RequestRefusal::kTooLarge);
    return;
  }
  const WriteLane lane = choose_lane(header, body);
  if (writes_.size() >= lane_limit(options_.writes_pending_max, lane) ||
      pending_bytes_ + command.size() > lane_limit(options_.write_bytes_pending_max, lane)) {
    REACHED(write_queue_full);
    context_.clients->on_write_refused(request_id, RequestRefusal::kOverloaded);
    return;
  }
  ++last_request_number_;
  pending_bytes_ += command.size();
  lane_of(lane).unsent.push_back(last_request_number_);
  lane_of(lane).unsent_bytes += command.size();
  if (lane == WriteLane::kBulk && header.session.is_set()) ++bulk_writes_by_session_[header.session];
  writes_.add(last_request_number_, {.request_id = request_id,
                                     .command = std::move(command),
                                     .deadline = now + options_.request_timeout,
                                     .lane = lane,
                                     .session = header.session});
  context_.needs_flush = true;
}

// The writes of one session stay in order, and so do the leader's own decisions, which carry a term.
WriteLane WriteQueue::choose_lane(const keyspace::CommandHeader& header, ByteView body) {
  if (driver_.takes_only_releases() && is_needed_when_full(header, body)) return WriteLane::kRelease;
  if (purposes_.read(header, body) != keyspace::Purpose::kOther) return WriteLane::kRelease;
  if (header.term.value() != 0 && !header.session.is_set()) return WriteLane::kWrite;
  const bool is_bulk = body.size() >= options_.bulk_write_bytes_min || bulk_writes_by_session_.contains(header.session);
  return is_bulk ? WriteLane::kBulk : WriteLane::kWrite;
}

size_t WriteQueue::count_within_window(Instant now, WriteLane lane, size_t count_max) {
  const Lane& queue = lane_of(lane);
  count_max = std::min(count_max, queue.unsent.size());
  if (lane == WriteLane::kRelease) return count_max;
  // A session's bulk write must not overtake its earlier small ones.
  const std::deque<uint64_t>& small = lane_of(WriteLane::kWrite).unsent;
  const uint64_t end = lane == WriteLane::kBulk && !small.empty() ? small.front() : UINT64_MAX;
  const size_t window = window_.bytes(now);
  size_t room = window - std::min(window, queue.bytes_in_flight);
  if (lane == WriteLane::kBulk) room = std::min(room, snapshotter_.bulk_bytes_allowed());
  size_t count = 0;
  for (size_t bytes = 0; count < count_max && bytes < room && queue.unsent[count] < end; ++count) {
    bytes += writes_.at(queue.unsent[count]).command.size();
  }
  return count;
}

void WriteQueue::mark_sent(PendingWrite& write, Term term) {
  write.term = term;
  lane_of(write.lane).unsent_bytes -= write.command.size();
  lane_of(write.lane).bytes_in_flight += write.command.size();
  if (write.lane == WriteLane::kBulk) snapshotter_.record_bulk_sent(write.command.size());
}

void WriteQueue::flush(Instant now) {
  const raft::Status status = raft_.status();
  if (forward_retry_at_ <= now) {
    forward_retry_at_ = kNever;
    if (!forwarded_requests_.empty() && !driver_.is_leader() && forward_term_ == status.term) {
      if (status.leader.is_set() && forwarded_requests_.next(0) < sequence_at_timer_start_)
        send_frame(kForwardQuestionBase + ++last_question_, {ByteView()});
      // The timer also runs while the leader is out of contact. It may return in the same term, and a full queue may
      // block the new writes that would reveal a lost write to it.
      start_retry_timer(now);
    }
  }
  for (const WriteLane lane : {WriteLane::kRelease, WriteLane::kWrite, WriteLane::kBulk}) {
    if (lane_of(lane).unsent.empty() || state_.is_below_floor()) continue;
    if (driver_.is_leader()) {
      propose(now, lane);
    } else if (raft_.leader().is_set()) {
      forward(now, lane);
    }
  }
  if (!raft_.leader().is_set() || state_.is_below_floor()) last_held_up_request_ = last_request_number_;
}

void WriteQueue::on(Instant now, NodeId, const ForwardReply& frame) {
  if (frame.boot != options_.raft.boot || frame.term != forward_term_) return;
  constexpr uint64_t kNone = SequenceMap<uint64_t>::kNone;
  for (uint64_t at = forwarded_requests_.next(frame.first_refused_sequence);
       at != kNone && at - frame.first_refused_sequence < frame.refused_count; at = forwarded_requests_.next(at + 1)) {
    const uint64_t request = forwarded_requests_.at(at);
    const RequestId request_id = writes_.at(request).request_id;
    erase(request);
    if (request_id == 0) continue;
    context_.clients->on_write_refused(request_id,
                                       frame.no_space ? RequestRefusal::kNoSpace : RequestRefusal::kOverloaded);
  }
  // Drop the writes that the leader has accepted and whose clients no longer wait.
  for (uint64_t at = forwarded_requests_.next(0); at != kNone && at < frame.next;
       at = forwarded_requests_.next(at + 1)) {
    const uint64_t request = forwarded_requests_.at(at);
    if (writes_.at(request).request_id == 0) erase(request);
  }
  if (shows_loss(frame) && raft_.leader().is_set() && !driver_.is_leader() && raft_.term() == forward_term_) {
    REACHED(forward_sent_again);
    resend(now, frame.next);
  }
}

// Frames stay in order, so the write that the leader expects is lost if the reply answers a frame that left after it.
bool WriteQueue::shows_loss(const ForwardReply& frame) {
  if (frame.refused_count > 0 || forwarded_requests_.find(frame.next) == nullptr) return false;
  const uint64_t answered = frame.first_refused_sequence;
  if (answered < kForwardQuestionBase) return answered > frame.next && answered >= sequence_at_last_resend_;
  return answered - kForwardQuestionBase > writes_.at(forwarded_requests_.at(frame.next)).last_question_before;
}

RequestId WriteQueue::request_id_of(uint64_t request) {
  const PendingWrite* const found = writes_.find(request);
  return found == nullptr ? 0 : found->request_id;
}

void WriteQueue::on_applied(Instant now, const keyspace::Reply& reply) {
  if (reply.header.origin != options_.raft.self || reply.header.boot != options_.raft.boot) return;
  const PendingWrite* const found = writes_.find(reply.header.request);
  if (found == nullptr) return;
  const RequestId request_id = found->request_id;
  window_.record_applied(now, found->command.size());
  erase(reply.header.request);
  if (request_id != 0) context_.clients->on_write_applied(request_id, reply);
}

void WriteQueue::requeue_writes_from_earlier_terms(Term term) {
  std::array<std::vector<uint64_t>, kWriteLaneCount> again;
  for (uint64_t at = writes_.next(0); at != SequenceMap<PendingWrite>::kNone; at = writes_.next(at + 1)) {
    PendingWrite& write = writes_.at(at);
    if (write.term.value() == 0 || write.term >= term) continue;
    if (write.forward_sequence != 0 && forward_term_ == write.term) forwarded_requests_.erase(write.forward_sequence);
    if (write.request_id == 0) {
      // The client has already received the outcome "unknown".
      erase(at);
      continue;
    }
    REACHED(proposal_passed_by);
    last_held_up_request_ = std::max(last_held_up_request_, at);
    write.term = Term();
    write.forward_sequence = 0;
    lane_of(write.lane).bytes_in_flight -= write.command.size();
    lane_of(write.lane).unsent_bytes += write.command.size();
    again[lane_index(write.lane)].push_back(at);
  }
  for (size_t lane = 0; lane < kWriteLaneCount; ++lane) {
    if (again[lane].empty()) continue;
    again[lane].insert(again[lane].end(), lanes_[lane].unsent.begin(), lanes_[lane].unsent.end());
    std::ranges::sort(again[lane]);
    lanes_[lane].unsent.assign(again[lane].begin(), again[lane].end());
  }
}

void WriteQueue::expire(Instant now) {
  // All requests have the same timeout, so they are ordered by deadline.
  for (uint64_t at = writes_.next(0); at != SequenceMap<PendingWrite>::kNone; at = writes_.next(at + 1)) {
    PendingWrite& write = writes_.at(at);
    if (write.deadline > now) break;
    if (write.request_id == 0) continue;
    const RequestId request_id = std::exchange(write.request_id, 0);
    if (write.term.value() == 0) {
      std::deque<uint64_t>& waiting = lane_of(write.lane).unsent;
      const auto place = std::ranges::lower_bound(waiting, at);
      ASSERT(place != waiting.end() && *place == at);
      waiting.erase(place);
      erase(at);
      const bool had_no_room = raft_.leader().is_set() && !state_.is_removed() && !state_.is_below_floor();
      context_.clients->on_write_refused(request_id,
                                         had_no_room ? RequestRefusal::kOverloaded : RequestRefusal::kNoLeader);
    } else {
      // The leader accepts sequence numbers only in order, so keep the number until it is applied or its term ends.
      REACHED(write_outcome_unknown);
      context_.clients->on_write_unknown(request_id);
    }
  }
}

std::vector<RequestId> WriteQueue::abandon_in_flight() {
  std::vector<RequestId> unknown;
  for (uint64_t at = writes_.next(0); at != SequenceMap<PendingWrite>::kNone; at = writes_.next(at + 1)) {
    PendingWrite& write = writes_.at(at);
    if (write.term.value() == 0 || write.request_id == 0) continue;
    unknown.push_back(std::exchange(write.request_id, 0));
  }
  return unknown;
}

void WriteQueue::propose(Instant now, WriteLane lane) {
  size_t left = count_within_window(now, lane, options_.entries_per_turn);
  while (left > 0) {
    const std::optional<size_t> taken = propose_batch(now, lane, left);
    // During a leadership transfer, the writes stay queued for the next leader.
    if (!taken) return;
    left -= *taken;
  }
  // Request another turn for the remaining writes.
  if (count_within_window(now, lane, 1) > 0) context_.needs_flush = true;
}

std::optional<size_t> WriteQueue::propose_batch(Instant now, WriteLane lane, size_t count) {
  std::deque<uint64_t>& waiting = lane_of(lane).unsent;
  std::vector<SharedBytes> commands;
  size_t bytes = 0;
  std::optional<RequestRefusal> refusal;
  while (commands.size() < count) {
    replace_if_abandoned(waiting[commands.size()]);
    const SharedBytes& command = writes_.at(waiting[commands.size()]).command;
    if (!commands.empty() && bytes + command.size() > options_.batch_bytes_max) break;
    refusal = driver_.check_admission(now, lane, bytes + command.size());
    if (refusal) break;
    bytes += command.size();
    commands.push_back(command);
  }
  if (!commands.empty()) {
    const raft::Refusal result = driver_.propose_commands(now, commands);
    if (result == raft::Refusal::kOverloaded) {
      refuse_unsent(lane, count, RequestRefusal::kOverloaded);
      return count;
    }
    if (result != raft::Refusal::kNone) return std::nullopt;
    for (size_t i = 0; i < commands.size(); ++i) mark_sent(writes_.at(waiting[i]), raft_.term());
    context_.counters.writes_proposed += commands.size();
    waiting.erase(waiting.begin(), waiting.begin() + static_cast<ptrdiff_t>(commands.size()));
  }
  if (!refusal) return commands.size();
  refuse_unsent(lane, count - commands.size(), *refusal);
  return count;
}

void WriteQueue::refuse_unsent(WriteLane lane, size_t count, RequestRefusal refusal) {
  // Dequeue first, because the callbacks may submit new writes.
  std::deque<uint64_t>& waiting = lane_of(lane).unsent;
  const auto end = waiting.begin() + static_cast<ptrdiff_t>(count);
  const std::vector<uint64_t> refused(waiting.begin(), end);
  waiting.erase(waiting.begin(), end);
  for (const uint64_t request : refused) {
    const RequestId request_id = writes_.at(request).request_id;
    erase(request);
    context_.clients->on_write_refused(request_id, refusal);
  }
}

void WriteQueue::forward(Instant now, WriteLane lane) {
  const Term term = raft_.term();
  if (forward_term_ != term) {
    forward_term_ = term;
    next_sequence_ = 1;
    sequence_at_last_resend_ = 0;
    forwarded_requests_.clear();
  }
  const uint64_t first = next_sequence_;
  std::deque<uint64_t>& waiting = lane_of(lane).unsent;
  const size_t count = count_within_window(now, lane, waiting.size());
  for (size_t i = 0; i < count; ++i) {
    const uint64_t request = waiting.front();
    waiting.pop_front();
    replace_if_abandoned(request);
    PendingWrite& write = writes_.at(request);
    mark_sent(write, term);
    write.forward_sequence = next_sequence_++;
    forwarded_requests_.add(write.forward_sequence, request);
  }
  context_.counters.writes_forwarded += count;
  send_forwarded(now, first);
}

void WriteQueue::resend(Instant now, uint64_t from) {
  // After a pause of this process, the reply may come before the turn in which the writes would time out.
  expire(now);
  for (uint64_t at = forwarded_requests_.next(from); at != SequenceMap<uint64_t>::kNone;
       at = forwarded_requests_.next(at + 1)) {
    replace_if_abandoned(forwarded_requests_.at(at));
  }
  sequence_at_last_resend_ = next_sequence_;
  send_forwarded(now, from);
}

// The client has had a timeout, or has gone, and may since have written a newer value through another server. Sending
// its command now would overwrite that value, but the leader may still wait for the sequence number. A write that has
// merely stood in line is sent even if its client has not waited for the answer.
void WriteQueue::replace_if_abandoned(uint64_t request) {
  PendingWrite& write = writes_.at(request);
  if (write.term == Term() && request > last_held_up_request_) return;
  if (write.request_id != 0 && context_.clients->is_awaited(write.request_id)) return;
  REACHED(abandoned_write_replaced);
  const size_t old_bytes = std::exchange(write.command, empty_command(options_.raft, request)).size();
  pending_bytes_ = pending_bytes_ - old_bytes + write.command.size();
  Lane& lane = lane_of(write.lane);
  size_t& bytes = write.term == Term() ? lane.unsent_bytes : lane.bytes_in_flight;
  bytes = bytes - old_bytes + write.command.size();
}

void WriteQueue::send_forwarded(Instant now, uint64_t from) {
  std::vector<ByteView> commands;
  uint64_t first = 0;
  size_t bytes = 0;
  WriteLane lane = WriteLane::kWrite;
  auto send = [&] {
    if (!commands.empty()) send_frame(first, commands);
    commands.clear();
    bytes = 0;
  };
  for (uint64_t at = forwarded_requests_.next(from); at != SequenceMap<uint64_t>::kNone;
       at = forwarded_requests_.next(at + 1)) {
    PendingWrite& write = writes_.at(forwarded_requests_.at(at));
    write.last_question_before = last_question_;
    const ByteView command = write.command.view();
    const bool follows = !commands.empty() && at == first + commands.size() && write.lane == lane;
    if (!follows || commands.size() >= kForwardCommandsMax || bytes + command.size() > kForwardFrameBytesMax) {
      send();
      first = at;
      lane = write.lane;
    }
    commands.push_back(command);
    bytes += command.size();
  }
  send();
  if (forward_retry_at_ == kNever && !forwarded_requests_.empty()) start_retry_timer(now);
}

void WriteQueue::send_frame(uint64_t first, const std::vector<ByteView>& commands) {
  host_.send(
      raft_.leader(), env::Lane::kForward,
      encode(ForwardRequest{.term = forward_term_, .boot = options_.raft.boot, .first = first, .commands = commands}));
}

void WriteQueue::start_retry_timer(Instant now) {
  forward_retry_at_ = now + options_.forward_retry_interval;
  sequence_at_timer_start_ = next_sequence_;
}

void WriteQueue::erase(uint64_t request) {
  const PendingWrite& write = writes_.at(request);
  if (write.forward_sequence != 0 && write.term == forward_term_) forwarded_requests_.erase(write.forward_sequence);
  pending_bytes_ -= write.command.size();
  Lane& lane = lane_of(write.lane);
  (write.term.value() == 0 ? lane.unsent_bytes : lane.bytes_in_flight) -= write.command.size();
  if (write.lane == WriteLane::kBulk && write.session.is_set() && --bulk_writes_by_session_.at(write.session) == 0) {
    bulk_writes_by_session_.erase(write.session);
  }
  // A window has room again.
  if (write.term.value() != 0 && !lane.unsent.empty()) context_.needs_flush = true;
  writes_.erase(request);
}

}  // namespace conclave::node
