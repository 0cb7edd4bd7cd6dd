#include "coordination/work/away_marks.h"

#include <algorithm>
#include <utility>

#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"

namespace conclave::coordination {
namespace {

// A proxy that restarts closes thousands of connections, whose marks should share a few commands.
constexpr Duration kAwayGatheringTime = std::chrono::milliseconds(100);
constexpr size_t kAwayMarksPerCommandMax = 256;

bool asks_for_work(const keyspace::View& view, LeaseId lease) {
  bool serves_pool = false;
  view.scan_lease_records(lease, kWorkerRecordPrefix, 1, [&](ByteView key, const keyspace::Record&) {
    serves_pool = key.starts_with(kWorkerRecordPrefix);
    return false;
  });
  return serves_pool || view.system_record(consumer_record_key(lease)) != nullptr;
}

}  // namespace

AwayMarks::AwayMarks(const SessionParts& parts)
    : backend_(parts.backend), pending_(parts.pending), registry_(parts.registry), pacer_(kAwayMarksPerCommandMax) {}

void AwayMarks::on_applied(Instant /*now*/, const keyspace::Applied& applied) {
  for (const keyspace::RecordChange& change : applied.effects.records) {
    const std::optional<LeaseId> lease = change.deleted ? std::nullopt : parse_away_record_key(change.key);
    if (lease && registry_.is_listening(session_of(*lease))) to_review_.insert(session_of(*lease));
  }
}

void AwayMarks::on_attached(SessionId session) {
  if (is_away(backend_.view(), lease_of(session))) to_review_.insert(session);
}

void AwayMarks::on_stream_closed(StreamId stream) {
  const StreamRegistry::Stream* const closing = registry_.find(stream);
  if (closing == nullptr || closing->is_unary_call) return;
  just_closed_.insert(just_closed_.end(), closing->sessions.begin(), closing->sessions.end());
}

Instant AwayMarks::next_deadline() const {
  return std::min(gather_until_, pacer_.next_deadline());
}

void AwayMarks::tick(Instant now) {
  pacer_.tick(now);
  if (now < gather_until_) return;
  gather_until_ = kNever;
  to_review_.merge(std::exchange(gathered_, {}));
}

bool AwayMarks::has_work() const {
  return !just_closed_.empty() || (!to_review_.empty() && pacer_.may_propose());
}

void AwayMarks::work(Instant now) {
  for (const SessionId session : std::exchange(just_closed_, {})) {
    if (!asks_for_work(backend_.view(), lease_of(session))) continue;
    gathered_.insert(session);
    gather_until_ = std::min(gather_until_, now + kAwayGatheringTime);
  }
  if (has_work()) write_batch();
}

bool AwayMarks::add_change(SessionId session, CommandBuilder& command) const {
  const LeaseId lease = lease_of(session);
  const bool is_marked = is_away(backend_.view(), lease);
  if (registry_.is_listening(session)) {
    if (is_marked) command.erase_record(away_record_key(lease));
    return is_marked;
  }
  // A server that stops closes the connections of live workers.
  if (is_marked || backend_.is_stopping() || !asks_for_work(backend_.view(), lease)) return false;
  REACHED(worker_marked_away);
  command.if_lease_exists(lease).put_record(away_record_key(lease), "\1", lease);
  return true;
}

void AwayMarks::write_batch() {
  CommandBuilder command;
  std::vector<SessionId> changed;
  for (size_t left = pacer_.batch_size(); left > 0 && !to_review_.empty(); --left) {
    const SessionId session = to_review_.extract(to_review_.begin()).value();
    if (add_change(session, command)) changed.push_back(session);
  }
  if (changed.empty()) return;
  const BackendRequestId request_id = pending_.add(
      [this, number = pacer_.begin(), changed](Instant now, BackendRequestId, const RequestResult& answer) {
        const ProposalOutcome outcome = outcome_of(answer);
        (void)pacer_.finish(now, number, outcome);
        for (const SessionId session : changed) {
          // Otherwise the worker may have closed its stream again while its old mark was being erased.
          const bool is_settled = outcome == ProposalOutcome::kDone && is_away(backend_.view(), lease_of(session));
          if (!is_settled) to_review_.insert(session);
        }
      });
  backend_.write(request_id, {.kind = keyspace::CommandKind::kInternal}, command.build());
}

}  // namespace conclave::coordination
