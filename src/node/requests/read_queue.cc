#include "node/requests/read_queue.h"

#include <functional>
#include <iterator>
#include <utility>

#include "base/mark.h"

namespace conclave::node {

namespace {

// How long after startup local reads wait for a leader before they use the state on disk.
constexpr Duration kCatchUpTimeout = std::chrono::seconds(2);
// The delay before retrying reads and keep-alives that failed for lack of a leader.
constexpr Duration kRoundRetryDelay = std::chrono::milliseconds(50);

}  // namespace

ReadQueue::ReadQueue(ReplicaContext& context, RaftDriver& driver, const AppliedState& state,
                     const ClusterSettings& settings, LeaseManager& leases)
    : context_(context),
      driver_(driver),
      state_(state),
      settings_(settings),
      lease_manager_(leases),
      options_(context.options),
      host_(context.host),
      raft_(driver.raft()),
      recovered_commit_(raft_.commit()) {}

void ReadQueue::start(Instant now) {
  catch_up_deadline_ = now + kCatchUpTimeout;
}

void ReadQueue::read(Instant now, RequestId request_id) {
  if (!admit_read(request_id)) return;
  new_reads_.push_back({.request_id = request_id, .deadline = now + options_.request_timeout});
}

void ReadQueue::read_local(Instant now, RequestId request_id) {
  if (!admit_read(request_id)) return;
  // A linearizable read sees everything that this server served before its restart, because all of that was committed.
  new_reads_.push_back({.request_id = request_id, .deadline = std::max(now, catch_up_deadline_), .is_local = true});
}

void ReadQueue::read_at_least(Instant now, RequestId request_id, Revision revision) {
  if (!admit_read(request_id)) return;
  reads_awaiting_revision_.emplace(revision,
                                   WaitingRead{.request_id = request_id, .deadline = now + options_.request_timeout});
}

void ReadQueue::add_lease_request(Instant now, RequestId request_id, std::vector<LeaseId> leases, bool is_renewal) {
  if (state_.is_removed()) {
    context_.clients->on_keep_alive_refused(request_id, RequestRefusal::kNoLeader);
    return;
  }
  if (leases.size() > kKeepAliveLeasesMax ||
      pending_keep_alive_count_ + leases.size() > options_.keep_alives_pending_max) {
    context_.clients->on_keep_alive_refused(request_id, RequestRefusal::kOverloaded);
    return;
  }
  pending_keep_alive_count_ += leases.size();
  context_.needs_flush = true;
  new_keep_alives_.push_back({.request_id = request_id,
                              .deadline = now + options_.request_timeout,
                              .is_renewal = is_renewal,
                              .leases = std::move(leases)});
}

void ReadQueue::on(Instant now, NodeId from, const KeepAlive& frame) {
  LeaseRequest request{.from = from,
                       .boot = frame.boot,
                       .id = frame.id,
                       .is_renewal = frame.is_renewal,
                       .leases = frame.leases,
                       .ttl_ms = {}};
  const bool is_for_here = driver_.is_leader() && frame.term == raft_.term() && lease_manager_.is_active();
  if (is_for_here && raft_.membership().contains(from)) {
    new_keep_alives_.push_back(std::move(request));
  } else {
    retry_later(now, std::move(request));
  }
}

void ReadQueue::on(Instant now, NodeId, const KeepAliveReply& frame) {
  const auto found = forwarded_keep_alives_.find(frame.id);
  if (frame.boot != options_.raft.boot || found == forwarded_keep_alives_.end()) return;
  std::vector<LeaseRequest> waiting = std::move(found->second.keep_alives);
  forwarded_keep_alives_.erase(found);
  if (!frame.ok || frame.ttl_ms.size() != lease_count(waiting)) {
    std::erase_if(waiting, std::mem_fn(&LeaseRequest::has_timed_out));
    for (LeaseRequest& request : waiting) retry_later(now, std::move(request));
    return;
  }
  std::span<const int64_t> ttl_ms(frame.ttl_ms);
  for (const LeaseRequest& request : waiting) {
    if (!request.has_timed_out) respond(request, ttl_ms.first(request.leases.size()));
    ttl_ms = ttl_ms.subspan(request.leases.size());
  }
}

void ReadQueue::on_read_result(Instant now, const raft::ReadResult& result) {
  auto node = rounds_.extract(result.context);
  if (node.empty()) return;
  ReadIndexRound& round = node.mapped();
  if (result.refusal != raft::Refusal::kNone) {
    // The leader changed or is overloaded. Retry in a new round.
    for (LeaseRequest& request : round.keep_alives) retry_later(now, std::move(request));
    failed_reads_.insert(failed_reads_.end(), round.reads.begin(), round.reads.end());
    schedule_retry(now + kRoundRetryDelay);
    return;
  }
  for (const WaitingRead& waiting : round.reads) confirmed_reads_.emplace(result.index, waiting);
  UnknownLeaseRequest unknown{.term = raft_.term(), .keep_alives = {}};
  for (LeaseRequest& request : round.keep_alives) {
    if (std::ranges::find(request.ttl_ms, 0) != request.ttl_ms.end()) {
      unknown.keep_alives.push_back(std::move(request));
    } else {
      respond(request, request.ttl_ms);
    }
  }
  if (!unknown.keep_alives.empty()) unknown_lease_requests_.emplace(result.index, std::move(unknown));
}

void ReadQueue::on_role_changed(Instant now) {
  // Retry the reads and keep-alives that were waiting for a leader.
  if (raft_.leader().is_set() && retry_at_ != kNever) retry_at_ = now;
}

void ReadQueue::flush(Instant now) {
  requeue_failed(now);
  if (new_reads_.empty() && new_keep_alives_.empty()) return;
  const bool leading = driver_.is_leader();
  const bool reachable = leading || raft_.leader().is_set();
  ReadIndexRound round;
  if (lease_manager_.is_active()) {
    for (LeaseRequest& request : std::exchange(new_keep_alives_, {})) {
      if (renew_or_query_leases(now, request)) {
        round.keep_alives.push_back(std::move(request));
      } else {
        retry_later(now, std::move(request));
      }
    }
  } else if (reachable && !leading && !new_keep_alives_.empty() && !holds_back_keep_alives(now)) {
    forward_keep_alives(now);
  }
  // Keep-alives remain here if they are held back, there is no leader, or this leader is not ready to renew leases.
  for (LeaseRequest& request : std::exchange(new_keep_alives_, {})) retry_later(now, std::move(request));
  if (reachable && !state_.is_below_floor()) round.reads = std::exchange(new_reads_, {});
  if (!new_reads_.empty()) {
    failed_reads_.insert(failed_reads_.end(), new_reads_.begin(), new_reads_.end());
    schedule_retry(now + kRoundRetryDelay);
    new_reads_.clear();
  }
  if (settings_.clock_lease_reads() && !round.reads.empty()) {
    // Reads may use the clock lease, but keep-alives always need a heartbeat round (docs/internals/safety.md, rule 1).
    REACHED(reads_apart_from_keep_alives);
    const uint64_t context = ++last_round_id_;
    rounds_.emplace(context, ReadIndexRound{.reads = std::exchange(round.reads, {})});
    driver_.step(now, raft::Read{.context = context});
  }
  if (round.reads.empty() && round.keep_alives.empty()) return;
  const uint64_t context = ++last_round_id_;
  rounds_.emplace(context, std::move(round));
  driver_.step(now, raft::Read{.context = context, .require_heartbeat_round = true});
}

void ReadQueue::recheck_unknown_leases(Instant now) {
  while (!unknown_lease_requests_.empty() && unknown_lease_requests_.begin()->first <= state_.applied()) {
    UnknownLeaseRequest unknown = std::move(unknown_lease_requests_.begin()->second);
    unknown_lease_requests_.erase(unknown_lease_requests_.begin());
    const bool may_respond = lease_manager_.is_active() && raft_.term() == unknown.term;
    for (LeaseRequest& request : unknown.keep_alives) {
      for (size_t i = 0; may_respond && i < request.leases.size(); ++i) {
        if (request.ttl_ms[i] != 0) continue;
        request.ttl_ms[i] = lease_manager_.renew_or_query(now, request.leases[i], request.is_renewal);
        if (request.ttl_ms[i] > 0) REACHED(keep_alive_overtook_its_grant);
      }
      if (may_respond && std::ranges::find(request.ttl_ms, kRenewalPending) == request.ttl_ms.end()) {
        respond(request, request.ttl_ms);
      } else {
        retry_later(now, std::move(request));
      }
    }
  }
}

void ReadQueue::serve_ready_reads() {
  // While a large command is being applied, reads see the state before the command.
  uint32_t count = 0;
  if (!confirmed_reads_.empty() && confirmed_reads_.begin()->first <= state_.applied()) has_caught_up_ = true;
  serve_up_to(confirmed_reads_, state_.applied(), count);
  serve_up_to(reads_awaiting_revision_, state_.keyspace().revision(), count);
}

void ReadQueue::refuse_reads_that_need_entries() {
  // Dequeue first, because the callbacks may submit new requests.
  std::vector<RequestId> refused;
  const auto take_beyond = [&refused](auto& waiting, auto reached) {
    std::erase_if(waiting, [&](const auto& each) {
      if (each.first <= reached || each.second.is_local) return false;
      refused.push_back(each.second.request_id);
      return true;
    });
  };
  take_beyond(confirmed_reads_, raft_.commit());
  take_beyond(reads_awaiting_revision_, state_.keyspace().revision());
  pending_read_count_ -= refused.size();
  for (const RequestId request_id : refused) context_.clients->on_read_refused(request_id, RequestRefusal::kNoLeader);
}

std::vector<ReadQueue::LeaseRequest> ReadQueue::follow_up_forwarded(Instant now) {
  std::vector<LeaseRequest> late;
  for (auto at = forwarded_keep_alives_.begin(); at != forwarded_keep_alives_.end();) {
    ForwardedKeepAlives& forwarded = at->second;
    bool is_awaited = false;
    for (LeaseRequest& request : forwarded.keep_alives) {
      if (request.has_timed_out) continue;
      if (request.deadline <= now) {
        late.push_back(request);
        request.has_timed_out = true;
      } else if (forwarded.term != raft_.term()) {
        new_keep_alives_.push_back(std::move(request));
      } else {
        is_awaited = true;
      }
    }
    // The repeats must end with the requests. Otherwise, if the leader's replies are lost, no lease would expire.
    if (is_awaited && raft_.leader().is_set() && now >= forwarded.sent_at + forwarded.pause)
      send_to_leader(now, forwarded);
    at = is_awaited ? std::next(at) : forwarded_keep_alives_.erase(at);
  }
  return late;
}

// Every copy is the same frame, so the reply to any of them renews only what the first one named. The consensus lane
// lets it overtake forwarded writes.
void ReadQueue::send_to_leader(Instant now, ForwardedKeepAlives& forwarded) {
  forwarded.sent_at = now;
  forwarded.pause += options_.forward_retry_interval;
  host_.send(raft_.leader(), env::Lane::kConsensus, forwarded.frame);
}

void ReadQueue::expire(Instant now) {
  // Dequeue first, because the callbacks may submit new requests.
  std::vector<WaitingRead> late_reads;
  std::vector<LeaseRequest> late_keep_alives = follow_up_forwarded(now);
  const auto take_late = [now](auto& all, auto& late, auto&& waiting_of) {
    std::erase_if(all, [&](const auto& element) {
      if (waiting_of(element).deadline > now) return false;
      late.push_back(waiting_of(element));
      return true;
    });
  };
  take_late(new_reads_, late_reads, std::identity{});
  take_late(failed_reads_, late_reads, std::identity{});
  const auto second = [](const auto& waiting) -> const WaitingRead& { return waiting.second; };
  take_late(confirmed_reads_, late_reads, second);
  take_late(reads_awaiting_revision_, late_reads, second);
  take_late(new_keep_alives_, late_keep_alives, std::identity{});
  take_late(failed_keep_alives_, late_keep_alives, std::identity{});
  for (auto& [id, round] : rounds_) {
    take_late(round.reads, late_reads, std::identity{});
    take_late(round.keep_alives, late_keep_alives, std::identity{});
  }
  for (auto& [index, unknown] : unknown_lease_requests_)
    take_late(unknown.keep_alives, late_keep_alives, std::identity{});
  // A removed server expires everything, but a peer's request has no client here.
  std::erase_if(late_keep_alives, [](const LeaseRequest& request) { return request.from.is_set(); });
  pending_keep_alive_count_ -= lease_count(late_keep_alives);
  time_out_reads(now, late_reads);
  for (const LeaseRequest& late : late_keep_alives) {
    context_.clients->on_keep_alive_refused(late.request_id, RequestRefusal::kTimedOut);
  }
}

bool ReadQueue::admit_read(RequestId request_id) {
  if (state_.is_removed()) {
    context_.clients->on_read_refused(request_id, RequestRefusal::kNoLeader);
    return false;
  }
  if (pending_read_count_ >= options_.reads_pending_max) {
    REACHED(read_queue_full);
    context_.clients->on_read_refused(request_id, RequestRefusal::kOverloaded);
    return false;
  }
  ++pending_read_count_;
  context_.needs_flush = true;
  return true;
}

template <class Key>
void ReadQueue::serve_up_to(std::multimap<Key, WaitingRead>& waiting, Key reached, uint32_t& count) {
  while (!waiting.empty() && waiting.begin()->first <= reached) {
    if (count++ >= options_.reads_per_turn) {
      context_.needs_flush = true;  // serve the remaining reads in the next turn
      return;
    }
    const RequestId request_id = waiting.begin()->second.request_id;
    waiting.erase(waiting.begin());
    --pending_read_count_;
    context_.clients->on_read_ready(request_id);
  }
}

void ReadQueue::time_out_reads(Instant now, const std::vector<WaitingRead>& late) {
  for (const WaitingRead& read : late) {
    if (read.is_local && !state_.is_removed()) {
      // There is no leader, or this server is far behind. Fall back to the commit index found on disk.
      REACHED(read_here_without_leader);
      confirmed_reads_.emplace(recovered_commit_,
                               WaitingRead{.request_id = read.request_id, .deadline = now + options_.request_timeout});
      continue;
    }
    --pending_read_count_;
    context_.clients->on_read_refused(read.request_id, RequestRefusal::kTimedOut);
  }
}

void ReadQueue::requeue_failed(Instant now) {
  if (retry_at_ > now) return;
  retry_at_ = kNever;
  new_reads_.insert(new_reads_.end(), failed_reads_.begin(), failed_reads_.end());
  failed_reads_.clear();
  std::ranges::move(std::exchange(failed_keep_alives_, {}), std::back_inserter(new_keep_alives_));
}

// Each frame costs the leader a heartbeat round. A replica exists to spare the leader, so it gathers renewals.
bool ReadQueue::holds_back_keep_alives(Instant now) const {
  const Member* const self = raft_.membership().find(options_.raft.self);
  return self != nullptr && self->role != MemberRole::kVoter && now < keep_alives_forwarded_at_ + kRoundRetryDelay &&
         std::ranges::all_of(new_keep_alives_, &LeaseRequest::is_renewal);
}

void ReadQueue::forward_keep_alives(Instant now) {
  keep_alives_forwarded_at_ = now;
  const raft::Status status = raft_.status();
  std::vector<LeaseRequest> all = std::exchange(new_keep_alives_, {});
  for (auto at = all.begin(); at != all.end();) {
    KeepAlive frame{
        .term = status.term, .boot = options_.raft.boot, .id = ++last_frame_id_, .is_renewal = at->is_renewal};
    ForwardedKeepAlives waiting{.keep_alives = {}, .term = status.term};
    for (; at != all.end() && at->is_renewal == frame.is_renewal; ++at) {
      if (frame.leases.size() + at->leases.size() > kKeepAliveLeasesMax) break;
      if (at->from.is_set()) {
        retry_later(now, std::move(*at));  // the sender mistook this server for the leader
        continue;
      }
      frame.leases.insert(frame.leases.end(), at->leases.begin(), at->leases.end());
      waiting.keep_alives.push_back(std::move(*at));
    }
    if (frame.leases.empty()) continue;
    waiting.frame = encode(frame);
    send_to_leader(now, waiting);
    forwarded_keep_alives_.emplace(frame.id, std::move(waiting));
  }
}

bool ReadQueue::renew_or_query_leases(Instant now, LeaseRequest& request) {
  request.ttl_ms.clear();
  request.ttl_ms.reserve(request.leases.size());
  for (const LeaseId lease : request.leases) {
    request.ttl_ms.push_back(lease_manager_.renew_or_query(now, lease, request.is_renewal));
  }
  return std::ranges::find(request.ttl_ms, kRenewalPending) == request.ttl_ms.end();
}

void ReadQueue::respond(const LeaseRequest& request, std::span<const int64_t> ttl_ms) {
  if (request.from.is_set()) {
    host_.send(request.from, env::Lane::kForward,
               encode(KeepAliveReply{
                   .boot = request.boot, .id = request.id, .ok = true, .ttl_ms = {ttl_ms.begin(), ttl_ms.end()}}));
    return;
  }
  pending_keep_alive_count_ -= request.leases.size();
  context_.clients->on_keep_alive_done(request.request_id, ttl_ms);
}

void ReadQueue::retry_later(Instant now, LeaseRequest request) {
  if (request.from.is_set()) {
    host_.send(request.from, env::Lane::kForward, encode(KeepAliveReply{.boot = request.boot, .id = request.id}));
    return;
  }
  failed_keep_alives_.push_back(std::move(request));
  schedule_retry(now + kRoundRetryDelay);
}

size_t ReadQueue::lease_count(const std::vector<LeaseRequest>& request) {
  size_t count = 0;
  for (const LeaseRequest& each : request) count += each.leases.size();
  return count;
}

}  // namespace conclave::node
