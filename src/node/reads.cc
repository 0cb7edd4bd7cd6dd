#include <algorithm>
#include <functional>
#include <iterator>
#include <utility>

#include "base/mark.h"
#include "node/replica.h"

namespace conclave::node {
namespace {

constexpr int64_t kNotYet = -1;
// The delay before retrying reads and keep-alives that failed for lack of a leader.
constexpr Duration kRoundRetry = std::chrono::milliseconds(50);

}  // namespace

size_t Replica::lease_count(const std::vector<KeepAlives>& asked) {
  size_t count = 0;
  for (const KeepAlives& each : asked) count += each.leases.size();
  return count;
}

bool Replica::admit_read(Ticket ticket) {
  if (removed_) {
    clients_->on_read_refused(ticket, RequestRefusal::kNoLeader);
    return false;
  }
  if (reads_pending_ >= options_.reads_pending_max) {
    REACHED(read_queue_full);
    clients_->on_read_refused(ticket, RequestRefusal::kOverloaded);
    return false;
  }
  ++reads_pending_;
  dirty_ = true;
  return true;
}

void Replica::read(Instant now, Ticket ticket) {
  if (!admit_read(ticket)) return;
  new_reads_.push_back({.ticket = ticket, .deadline = now + options_.request_timeout});
}

void Replica::read_here(Instant now, Ticket ticket) {
  if (!admit_read(ticket)) return;
  // A linearizable read is sufficient, because everything served before the restart was committed.
  new_reads_.push_back({.ticket = ticket, .deadline = std::max(now, catch_up_until_), .is_here = true});
}

void Replica::read_at_least(Instant now, Ticket ticket, Revision revision) {
  if (!admit_read(ticket)) return;
  revision_reads_.emplace(revision, WaitingRead{.ticket = ticket, .deadline = now + options_.request_timeout});
}

void Replica::ask_of_leases(Instant now, Ticket ticket, std::vector<LeaseId> leases, bool renews) {
  if (removed_) {
    clients_->on_keep_alive_refused(ticket, RequestRefusal::kNoLeader);
    return;
  }
  if (leases.size() > kKeepAliveLeasesMax || keep_alives_pending_ + leases.size() > options_.keep_alives_pending_max) {
    clients_->on_keep_alive_refused(ticket, RequestRefusal::kOverloaded);
    return;
  }
  keep_alives_pending_ += leases.size();
  dirty_ = true;
  new_keep_alives_.push_back(
      {.ticket = ticket, .deadline = now + options_.request_timeout, .renews = renews, .leases = std::move(leases)});
}

// Renews the lease and returns its TTL, or only returns its remaining time. Returns zero if the lease is gone or its
// expiry has been proposed. Returns kRenewalPending if the lease's checkpoint must be erased first.
int64_t Replica::time_of(Instant now, LeaseId lease, bool renews) {
  const auto info = keyspace_->lease(lease);
  if (!info) return 0;
  if (renews) {
    if (!lease_clock_.renew(lease, info->ttl_ms, now)) return 0;
    if (info->ttl_ms <= kCheckpointTtlMsAbove) return info->ttl_ms;
    lease_checkpoints_.start(lease, info->ttl_ms, now);
    const bool stands = keyspace_->record(remaining_record_key(lease)) != nullptr;
    if (!stands && !lease_checkpoints_.is_under_way(lease)) return info->ttl_ms;
    REACHED(long_lease_renewed);
    // Erase the checkpoint even if it is not applied yet, because an in-flight proposal may write it.
    (void)propose_remaining(now, lease, std::nullopt);
    return kNotYet;
  }
  const auto left = lease_clock_.remaining_ms(lease, now);
  // An overdue lease still exists until it is expired, and the drift margin can push the time above the TTL.
  return left ? std::clamp<int64_t>(*left, 1, info->ttl_ms) : 0;
}

bool Replica::look_up(Instant now, KeepAlives& asked) {
  asked.ttl_ms.clear();
  asked.ttl_ms.reserve(asked.leases.size());
  for (const LeaseId lease : asked.leases) asked.ttl_ms.push_back(time_of(now, lease, asked.renews));
  return std::ranges::find(asked.ttl_ms, kNotYet) == asked.ttl_ms.end();
}

void Replica::tell(const KeepAlives& asked, std::span<const int64_t> ttl_ms) {
  if (asked.from.is_set()) {
    world_.send(asked.from, env::Lane::kForward,
                encode(KeepAliveReply{.group = options_.raft.group,
                                      .boot = asked.boot,
                                      .id = asked.id,
                                      .ok = true,
                                      .ttl_ms = {ttl_ms.begin(), ttl_ms.end()}}));
    return;
  }
  keep_alives_pending_ -= asked.leases.size();
  clients_->on_kept_alive(asked.ticket, ttl_ms);
}

void Replica::put_off(Instant now, KeepAlives asked) {
  if (asked.from.is_set()) {
    world_.send(asked.from, env::Lane::kForward,
                encode(KeepAliveReply{.group = options_.raft.group, .boot = asked.boot, .id = asked.id}));
    return;
  }
  failed_keep_alives_.push_back(std::move(asked));
  retry_rounds_at_ = std::min(retry_rounds_at_, now + kRoundRetry);
}

// Starts one read-index round for all reads and keep-alives of this turn. A keep-alive extends its lease now, but is
// acknowledged only after the round has confirmed this server's leadership.
void Replica::flush_round(Instant now) {
  retry_rounds(now);
  if (new_reads_.empty() && new_keep_alives_.empty()) return;
  const bool leading = leads();
  const bool reachable = leading || raft_.leader().is_set();
  Round round;
  if (keeps_leases()) {
    for (KeepAlives& asked : std::exchange(new_keep_alives_, {})) {
      // Keep-alives from peers were processed on arrival.
      if (asked.from.is_set() || look_up(now, asked)) {
        round.keep_alives.push_back(std::move(asked));
      } else {
        put_off(now, std::move(asked));
      }
    }
  } else if (reachable && !leading) {
    forward_keep_alives(now);
  }
  // Keep-alives remain here if there is no leader, or if this leader is not yet ready to renew leases.
  for (KeepAlives& asked : std::exchange(new_keep_alives_, {})) put_off(now, std::move(asked));
  if (reachable) round.reads = std::exchange(new_reads_, {});
  if (!new_reads_.empty()) {
    failed_reads_.insert(failed_reads_.end(), new_reads_.begin(), new_reads_.end());
    retry_rounds_at_ = std::min(retry_rounds_at_, now + kRoundRetry);
    new_reads_.clear();
  }
  if (clock_lease_reads_ && !round.reads.empty()) {
    // Reads may use the leader's clock lease, but keep-alives always need a round (docs/internals/safety.md, rule 1).
    REACHED(reads_apart_from_keep_alives);
    const uint64_t context = ++last_round_;
    rounds_.emplace(context, Round{.reads = std::exchange(round.reads, {})});
    step(now, raft::Read{.context = context});
  }
  if (round.reads.empty() && round.keep_alives.empty()) return;
  const uint64_t context = ++last_round_;
  rounds_.emplace(context, std::move(round));
  step(now, raft::Read{.context = context, .by_round = true});
}

void Replica::retry_rounds(Instant now) {
  if (retry_rounds_at_ > now) return;
  retry_rounds_at_ = kNever;
  new_reads_.insert(new_reads_.end(), failed_reads_.begin(), failed_reads_.end());
  failed_reads_.clear();
  std::ranges::move(std::exchange(failed_keep_alives_, {}), std::back_inserter(new_keep_alives_));
}

// Forwards the new keep-alives to the leader in as few frames as possible.
void Replica::forward_keep_alives(Instant now) {
  const raft::Status status = raft_.status();
  std::vector<KeepAlives> all = std::exchange(new_keep_alives_, {});
  for (auto at = all.begin(); at != all.end();) {
    KeepAlive frame{.group = options_.raft.group,
                    .term = status.term,
                    .boot = options_.raft.boot,
                    .id = ++last_keep_alive_frame_,
                    .renews = at->renews};
    ForwardedKeepAlives waiting{.keep_alives = {}, .term = status.term, .deadline = now + options_.forward_retry};
    for (; at != all.end() && at->renews == frame.renews; ++at) {
      if (frame.leases.size() + at->leases.size() > kKeepAliveLeasesMax) break;
      if (at->from.is_set()) {
        put_off(now, std::move(*at));  // the sender mistook this server for the leader
        continue;
      }
      frame.leases.insert(frame.leases.end(), at->leases.begin(), at->leases.end());
      waiting.keep_alives.push_back(std::move(*at));
    }
    if (frame.leases.empty()) continue;
    world_.send(status.leader, env::Lane::kForward, encode(frame));
    forwarded_keep_alives_.emplace(frame.id, std::move(waiting));
  }
}

void Replica::on(Instant now, NodeId from, const KeepAlive& frame) {
  KeepAlives asked{
      .from = from, .boot = frame.boot, .id = frame.id, .renews = frame.renews, .leases = frame.leases, .ttl_ms = {}};
  const bool is_for_here = leads() && frame.term == raft_.term() && keeps_leases();
  if (is_for_here && raft_.membership().contains(from) && look_up(now, asked)) {
    new_keep_alives_.push_back(std::move(asked));
  } else {
    put_off(now, std::move(asked));
  }
}

void Replica::on(Instant now, NodeId, const KeepAliveReply& frame) {
  const auto found = forwarded_keep_alives_.find(frame.id);
  if (frame.boot != options_.raft.boot || found == forwarded_keep_alives_.end()) return;
  std::vector<KeepAlives> waiting = std::move(found->second.keep_alives);
  forwarded_keep_alives_.erase(found);
  if (!frame.ok || frame.ttl_ms.size() != lease_count(waiting)) {
    for (KeepAlives& asked : waiting) put_off(now, std::move(asked));
    return;
  }
  std::span<const int64_t> ttl_ms(frame.ttl_ms);
  for (const KeepAlives& asked : waiting) {
    tell(asked, ttl_ms.first(asked.leases.size()));
    ttl_ms = ttl_ms.subspan(asked.leases.size());
  }
}

void Replica::on_round(Instant now, const raft::ReadResult& result) {
  auto node = rounds_.extract(result.context);
  if (node.empty()) return;
  Round& round = node.mapped();
  if (result.refusal != raft::Refusal::kNone) {
    // The leader changed or did not respond. Retry in a new round.
    for (KeepAlives& asked : round.keep_alives) put_off(now, std::move(asked));
    failed_reads_.insert(failed_reads_.end(), round.reads.begin(), round.reads.end());
    retry_rounds_at_ = std::min(retry_rounds_at_, now + kRoundRetry);
    return;
  }
  for (const WaitingRead& waiting : round.reads) confirmed_reads_.emplace(result.index, waiting);
  UnknownLeases unknown{.term = raft_.term(), .keep_alives = {}};
  for (KeepAlives& asked : round.keep_alives) {
    if (std::ranges::find(asked.ttl_ms, 0) != asked.ttl_ms.end()) {
      unknown.keep_alives.push_back(std::move(asked));
    } else {
      tell(asked, asked.ttl_ms);
    }
  }
  if (!unknown.keep_alives.empty()) unknown_leases_.emplace(result.index, std::move(unknown));
}

// Checks again the leases that were not found. Another server may have acknowledged a grant before this server applied
// it. Once the read index is applied, every grant that preceded the keep-alive is visible.
void Replica::look_again(Instant now) {
  while (!unknown_leases_.empty() && unknown_leases_.begin()->first <= applied_) {
    UnknownLeases unknown = std::move(unknown_leases_.begin()->second);
    unknown_leases_.erase(unknown_leases_.begin());
    const bool may_tell = keeps_leases() && raft_.term() == unknown.term;
    for (KeepAlives& asked : unknown.keep_alives) {
      for (size_t i = 0; may_tell && i < asked.leases.size(); ++i) {
        if (asked.ttl_ms[i] != 0) continue;
        asked.ttl_ms[i] = time_of(now, asked.leases[i], asked.renews);
        if (asked.ttl_ms[i] > 0) REACHED(keep_alive_overtook_its_grant);
      }
      if (may_tell && std::ranges::find(asked.ttl_ms, kNotYet) == asked.ttl_ms.end()) {
        tell(asked, asked.ttl_ms);
      } else {
        put_off(now, std::move(asked));
      }
    }
  }
}

void Replica::release_reads() {
  // While a large command is being applied, reads see the state before the command.
  uint32_t count = 0;
  if (!confirmed_reads_.empty() && confirmed_reads_.begin()->first <= applied_) has_caught_up_ = true;
  release_from(confirmed_reads_, applied_, count);
  release_from(revision_reads_, keyspace_->revision(), count);
}

template <class Place>
void Replica::release_from(std::multimap<Place, WaitingRead>& waiting, Place reached, uint32_t& count) {
  while (!waiting.empty() && waiting.begin()->first <= reached) {
    if (count++ >= options_.reads_per_turn) {
      dirty_ = true;  // serve the remaining reads in the next turn
      return;
    }
    const Ticket ticket = waiting.begin()->second.ticket;
    waiting.erase(waiting.begin());
    --reads_pending_;
    clients_->on_read_ready(ticket);
  }
}

void Replica::expire_rounds(Instant now) {
  // Requeue forwarded keep-alives that got no reply. This comes first so that they can time out below. Otherwise a
  // leader whose replies are lost would receive retries forever, and the leases would never expire.
  for (auto at = forwarded_keep_alives_.begin(); at != forwarded_keep_alives_.end();) {
    if (at->second.deadline > now && at->second.term == raft_.term()) {
      ++at;
      continue;
    }
    std::vector<KeepAlives>& waiting = at->second.keep_alives;
    std::ranges::move(waiting, std::back_inserter(new_keep_alives_));
    at = forwarded_keep_alives_.erase(at);
  }
  // Dequeue first, because the callbacks may submit new requests.
  std::vector<WaitingRead> late_reads;
  std::vector<KeepAlives> late_keep_alives;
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
  take_late(revision_reads_, late_reads, second);
  take_late(new_keep_alives_, late_keep_alives, std::identity{});
  take_late(failed_keep_alives_, late_keep_alives, std::identity{});
  for (auto& [index, unknown] : unknown_leases_) take_late(unknown.keep_alives, late_keep_alives, std::identity{});
  keep_alives_pending_ -= lease_count(late_keep_alives);
  give_up_reads(now, late_reads);
  for (const KeepAlives& late : late_keep_alives) {
    clients_->on_keep_alive_refused(late.ticket, RequestRefusal::kTimedOut);
  }
}

void Replica::give_up_reads(Instant now, const std::vector<WaitingRead>& late) {
  for (const WaitingRead& read : late) {
    if (read.is_here && !removed_) {
      // There is no leader, or this server is far behind. Fall back to the commit index found on disk.
      REACHED(read_here_without_leader);
      confirmed_reads_.emplace(commit_found_,
                               WaitingRead{.ticket = read.ticket, .deadline = now + options_.request_timeout});
      continue;
    }
    --reads_pending_;
    clients_->on_read_refused(read.ticket, RequestRefusal::kTimedOut);
  }
}

}  // namespace conclave::node
