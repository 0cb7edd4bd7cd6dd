#include "node/applier.h"

#include <algorithm>
#include <array>
#include <span>
#include <utility>
#include <vector>

#include "node/membership/removals.h"

namespace conclave::node {

Applier::Applier(ReplicaContext& context, RaftDriver& driver, AppliedState& state, ClusterSettings& settings,
                 WriteQueue& write_queue, LeaseManager& leases, MemberChangeQueue& member_changes,
                 Snapshotter& snapshotter, DigestExchange& digest_exchange)
    : context_(context),
      driver_(driver),
      state_(state),
      settings_(settings),
      write_queue_(write_queue),
      lease_manager_(leases),
      member_changes_(member_changes),
      snapshotter_(snapshotter),
      digest_exchange_(digest_exchange),
      options_(context.options),
      raft_(driver.raft()) {}

void Applier::apply_committed(Instant now) {
  // A snapshot is about to replace the state, and the log may no longer continue from the applied index.
  if (snapshotter_.is_installing()) return;
  const LogIndex commit = raft_.commit();
  size_t cost = 0;
  for (uint32_t count = 0; state_.applied() < commit && cost < options_.entries_per_turn; ++count) {
    if (count % keyspace::Keyspace::kPrefetchCommandsMax == 0 && !is_mid_command_) prefetch_committed(commit);
    const Entry& entry = raft_.entry(state_.applied().next());
    if (entry.type == EntryType::kCommand) {
      const uint32_t units = options_.work_units_per_slice;
      const uint64_t events_before = state_.keyspace().store().events_end();
      const bool done = is_mid_command_ ? state_.keyspace().run_slice(units)
                                        : state_.keyspace().apply(entry.index, entry.term, entry.payload, units);
      is_mid_command_ = !done;
      // A large command continues in the next turn, so that it does not delay heartbeats, votes and keep-alives.
      if (!done) return;
      // The indexes follow every change, so an entry counts once for each.
      cost += std::max<size_t>(
          1, state_.keyspace().store().events_end() - events_before + state_.keyspace().effects().records.size());
    } else if (entry.type == EntryType::kConfiguration && options_.records_removals) {
      apply_configuration(state_.keyspace(), entry, raft_.membership_at(state_.applied()),
                          raft_.membership_at(entry.index));
      ++cost;
    } else {
      state_.keyspace().skip(entry.index);
      ++cost;
    }
    finish_entry(now, entry);
  }
}

void Applier::on(Instant now, StateLoaded& result) {
  if (!snapshotter_.finish_install(result.metadata))
    return context_.host.store(FreeStateJob{.keyspace = std::move(result.keyspace)});
  const std::vector<RequestId> unknown = write_queue_.abandon_in_flight();
  context_.clients->before_state_replaced();
  context_.host.store(FreeStateJob{.keyspace = state_.replace(std::move(result.keyspace), result.metadata.last.index)});
  // If this server was removed, or removed and then added again, the snapshot may be the only evidence of it.
  state_.check_if_removed();
  is_mid_command_ = false;
  context_.clients->on_state_loaded();
  settings_.reload(now);
  for (const RequestId request_id : unknown) context_.clients->on_write_unknown(request_id);
  member_changes_.abandon_in_flight();
  advance_term(result.metadata.last.term);
  // This server may have become the leader while the snapshot was loading.
  if (state_.is_ready_to_lead() && !lease_manager_.clock().is_leading()) lease_manager_.start_leading(now);
}

void Applier::prefetch_committed(LogIndex commit) const {
  std::array<ByteView, keyspace::Keyspace::kPrefetchCommandsMax> commands;
  size_t count = 0;
  for (LogIndex at = state_.applied().next(); at <= commit && count < commands.size(); at = at.next()) {
    const Entry& entry = raft_.entry(at);
    if (entry.type == EntryType::kCommand) commands[count++] = entry.payload.view();
  }
  if (count > 1) state_.keyspace().prefetch(std::span(commands).first(count));
}

void Applier::finish_entry(Instant now, const Entry& entry) {
  state_.set_applied(entry.index);
  snapshotter_.record_applied(entry.payload.size());
  ++context_.counters.entries_applied;
  advance_term(entry.term);
  if (entry.type == EntryType::kCommand) {
    driver_.record_applied(entry);
    const keyspace::Effects& effects = state_.keyspace().effects();
    lease_manager_.on_applied(now, effects);
    const bool has_records = !effects.records.empty();
    write_queue_.on_applied(now, state_.keyspace().reply());
    context_.clients->on_applied(effects);
    if (has_records) settings_.reload(now);
  }
  if (entry.type == EntryType::kConfiguration) state_.check_if_removed();
  if (!member_changes_.empty()) member_changes_.on_applied(entry);
  if (entry.index.value() % options_.entries_per_digest == 0) digest_exchange_.broadcast_digest();
  // A new leader renews and expires leases only after applying its first entry (docs/internals/safety.md, rule 2).
  if (state_.is_ready_to_lead() && !lease_manager_.clock().is_leading()) lease_manager_.start_leading(now);
}

void Applier::advance_term(Term term) {
  if (term <= state_.applied_term()) return;
  state_.set_applied_term(term);
  write_queue_.requeue_writes_from_earlier_terms(term);
}

}  // namespace conclave::node
