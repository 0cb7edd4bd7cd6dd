#include "sim/node/node_check.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "base/error.h"
#include "base/key_layout.h"
#include "base/mark.h"
#include "coordination/common/claim_record.h"
#include "etcd/rpc.pb.h"
#include "keyspace/commands/command.h"
#include "keyspace/interface.h"
#include "node/common/features.h"
#include "sim/namespaces/recount.h"
#include "sim/node/lease_lateness.h"

namespace conclave::sim {
namespace {

// The slack allowed in a fault-free run for a request to reach the leader and for an expiry to be committed and
// applied.
constexpr Duration kCommitSlack = std::chrono::milliseconds(50);
// A wrong usage stays wrong, so it need not be looked for after every entry.
constexpr uint64_t kEntriesPerRecount = 8;

// Returns whether the recovered state is behind `kept` or contradicts it.
bool has_lost_state(const RecoveredState& recovered, const NodeCheck::PersistentState& kept) {
  if (recovered.vote.incarnation != kept.vote.incarnation) return recovered.vote.incarnation < kept.vote.incarnation;
  if (recovered.vote.term != kept.vote.term) return recovered.vote.term < kept.vote.term;
  if (kept.vote.candidate.is_set() && recovered.vote.candidate != kept.vote.candidate) return true;
  return recovered.last != kept.last;
}

}  // namespace

void NodeCheck::note_written(uint64_t server, WriteSequence sequence, const PersistentState& kept) {
  disks_[server].written.emplace_back(sequence, kept);
}

void NodeCheck::note_durable(uint64_t server, WriteSequence sequence) {
  ServerDiskState& disk = disks_[server];
  while (!disk.written.empty() && disk.written.front().first <= sequence) {
    disk.durable = disk.written.front().second;
    disk.written.pop_front();
  }
}

void NodeCheck::note_recovered(uint64_t server, const RecoveredState& recovered, bool damaged) {
  ServerDiskState& disk = disks_[server];
  disk.has_undetected_loss = false;
  if (recovered.certainty != StateCertainty::kCertain) {
    const bool had_something = disk.durable.vote.term.value() > 0 || disk.durable.last.index.value() > 0;
    if (!damaged && had_something) {
      report_violation(
          fmt::format("server {}: an undamaged disk was recovered as {}", server, to_string(recovered.certainty)));
    }
  } else {
    // The server may recover its durable state plus any prefix of the writes that were in flight.
    const bool remembers =
        !has_lost_state(recovered, disk.durable) ||
        std::ranges::any_of(disk.written, [&](const auto& write) { return !has_lost_state(recovered, write.second); });
    if (!remembers && !damaged) {
      report_violation(fmt::format(
          "server {}: an undamaged disk that held term {} and last ({},{}) was recovered with term {} and ({},{})",
          server, disk.durable.vote.term, disk.durable.last.term, disk.durable.last.index, recovered.vote.term,
          recovered.last.term, recovered.last.index));
    }
    disk.has_undetected_loss = !remembers;
    disk.incarnation_at_loss = recovered.vote.incarnation;
    const bool has_hole = std::ranges::any_of(recovered.entries, [&](const Entry& entry) {
      return entry.type == EntryType::kHole && entry.index > recovered.snapshot.last.index;
    });
    if (has_hole && !damaged)
      report_violation(fmt::format("server {}: an undamaged disk was recovered with a hole", server));
  }
  disk.found = {.vote = recovered.vote, .last = recovered.last};
}

void NodeCheck::note_started(uint64_t server) {
  ServerDiskState& disk = disks_[server];
  disk.durable = disk.found;
  disk.written.clear();
}

void NodeCheck::note_status(uint64_t server, const raft::Status& status) {
  if (status.role == raft::Role::kLeader) newest_leader_term_ = std::max(newest_leader_term_, status.term);
  ServerDiskState& disk = disks_[server];
  if (!disk.has_undetected_loss || !status.identity_proven) return;
  if (status.incarnation == disk.incarnation_at_loss) {
    REACHED(sim_node_silent_loss);
    has_silent_loss_ = true;
  }
  disk.has_undetected_loss = false;
}

void NodeCheck::note_state_digest(uint64_t server, LogIndex index, uint64_t digest) {
  const auto [known, first] = digest_by_index_.emplace(index, digest);
  if (!first && known->second != digest) {
    report_violation(fmt::format("server {} at index {} differs from the first server that applied it", server, index));
  }
}

void NodeCheck::note_state(uint64_t server, keyspace::Keyspace& keyspace) {
  note_state_digest(server, keyspace.applied(), keyspace.digest());
  if (const std::string why = compare_usage_with_recount(keyspace); !why.empty())
    report_violation(fmt::format("server {} at index {}: {}", server, keyspace.applied(), why));
}

void NodeCheck::note_applied(uint64_t server, Instant now, const Entry& entry, keyspace::Keyspace& keyspace) {
  const bool first = !digest_by_index_.contains(entry.index);
  note_state_digest(server, entry.index, keyspace.digest());
  if (entry.index.value() % kEntriesPerRecount == 0) note_state(server, keyspace);
  if (first && std::exchange(applied_term_, entry.term) != entry.term) term_began_at_ = now;
  if (!first || entry.type != EntryType::kCommand) return;
  keyspace::Command command;
  if (!keyspace::decode_command(entry.payload.view(), command)) {
    report_violation(fmt::format("entry {} is not a valid command", entry.index));
    return;
  }
  if (last_old_term_ && entry.term > *last_old_term_ && node::feature_level(keyspace) < kFeatureLevelMin)
    report_violation(
        fmt::format("entry {} was proposed and applied below the floor of the feature level", entry.index));
  const int64_t revision = keyspace.revision().value();
  compacted_revision_ = keyspace.compacted_revision();
  const keyspace::Effects& effects = keyspace.effects();
  const keyspace::KeyspaceView view(keyspace);
  AppliedCommand commanded{.now = now,
                           .header = command.header,
                           .changed = revision > effects.revision_before.value() || !effects.records.empty() ||
                                      !effects.leases_started.empty() || !effects.leases_ended.empty(),
                           .leases_started = effects.leases_started,
                           .body = std::string(command.body),
                           .index = entry.index,
                           .error = keyspace.reply().error,
                           .term_began_at = term_began_at_};
  for (const keyspace::RecordChange& change : effects.records) {
    const keyspace::Record* record = change.deleted ? nullptr : view.system_record(change.key);
    commanded.records.push_back(
        {.key = change.key, .value = record == nullptr ? "" : record->value, .is_put = record != nullptr});
  }
  for (const auto& [name, space] : keyspace.namespaces().all()) commanded.namespace_usage[name] = space.usage;
  for (Observer* observer : observers_) observer->on_command(commanded);
  for (const keyspace::Version* const version : keyspace::last_applied_changes(keyspace).events) {
    Event event{.key = std::string(version->key->bytes()), .is_put = !version->is_tombstone()};
    if (event.is_put) {
      event.value = std::string(version->value());
      event.lease = LeaseId(version->lease());
    }
    // Values must be unique, except for the claims of shared locks (which start with a zero byte) and reserved keys.
    if (event.is_put && !event.value.empty() && event.value.front() != kRepeatableValuePrefix &&
        event.value.front() != '\0' && !event.key.starts_with(kReservedKeyPrefix)) {
      const auto [known, once] = revision_by_value_.emplace(event.value, version->mod);
      if (!once) {
        report_violation(
            fmt::format("'{}' was written twice: at revision {} and {}", event.value, known->second, version->mod));
      }
    }
    for (Observer* observer : observers_) observer->on_event(version->mod, event);
    events_by_revision_[version->mod].push_back(std::move(event));
  }
  if (!events_by_revision_.empty() && events_by_revision_.rbegin()->first > revision) {
    report_violation(fmt::format("entry {} has events after the revision {} it led to", entry.index, revision));
  }
  // A leader expires a session that has a lock delay with an internal command instead of kLeaseExpire.
  const bool expired = command.header.kind == keyspace::CommandKind::kLeaseExpire ||
                       (command.header.kind == keyspace::CommandKind::kInternal && command.header.term.value() > 0);
  for (const LeaseId lease : effects.leases_started) expired_at_.erase(lease);
  for (const LeaseId lease : effects.leases_ended) {
    if (view.get(leased_key(lease))) report_violation(fmt::format("lease {} ended and left a key behind", lease));
    for (Observer* observer : observers_) observer->on_lease_ended(lease, expired);
    if (!expired) continue;
    expired_at_[lease] = now;
    check_not_expired_early(lease);
    check_not_expired_late(lease, now);
  }
  for (Observer* observer : observers_) observer->on_command_end();
  report_violation(attempts_.look(keyspace::KeyspaceView(keyspace), /*do_crashes_count=*/false));
  for (auto& send : std::exchange(held_sends_, {})) send();
}

void NodeCheck::send_when_recorded(const keyspace::Keyspace& keyspace, std::move_only_function<void()> send) {
  if (keyspace.is_busy() && !digest_by_index_.contains(keyspace.applied().next())) {
    held_sends_.push_back(std::move(send));
  } else {
    send();
  }
}

std::string NodeCheck::leased_key(LeaseId lease) {
  return fmt::format("lease{}", lease);
}

// The holder's clock may run 1% slow, so it may rely on the lease 1% longer.
void NodeCheck::check_not_expired_early(LeaseId lease) {
  const auto ended = expired_at_.find(lease);
  const auto trust = lease_validity_.find(lease);
  if (options_.unbounded_clock_drift || ended == expired_at_.end() || trust == lease_validity_.end()) return;
  const Instant until = trust->second.sent + trust->second.ttl + trust->second.ttl / 100;
  if (ended->second < until) {
    report_violation(fmt::format("lease {} ended {} us before its holder's TTL ran out", lease,
                                 (until - ended->second).count() / 1000));
  }
}

void NodeCheck::note_lease_acknowledged(LeaseId lease, Instant sent, Duration ttl) {
  LeaseValidity& trust = lease_validity_[lease];
  if (sent > trust.sent) trust = {.sent = sent, .ttl = ttl};
  check_not_expired_early(lease);
}

void NodeCheck::note_lease_timer(LeaseId lease, Term term, Instant ends_at) {
  // A deposed leader does not hear of its successor's renewals.
  if (options_.unbounded_clock_drift || term < newest_leader_term_) return;
  const LeaseValidity& trust = lease_validity_.at(lease);
  if (const Instant until = trust.sent + trust.ttl; ends_at < until) {
    report_violation(fmt::format("the leader's timer of lease {} ends {} us before its holder's TTL", lease,
                                 (until - ends_at).count() / 1000));
  }
}

void NodeCheck::note_requested(LeaseId lease, Instant sent, Duration ttl) {
  last_renewal_requests_[lease] = {.sent = sent, .ttl = ttl};
}

// Checks in true time that a lease did not expire late. This works only in fault-free runs, where requests commit
// promptly and no leader change restarts the TTL.
void NodeCheck::check_not_expired_late(LeaseId lease, Instant now) {
  const auto asked = last_renewal_requests_.find(lease);
  if (!options_.is_fault_free || asked == last_renewal_requests_.end()) return;
  const Duration ttl = asked->second.ttl;
  const Instant until = asked->second.sent + ttl + ttl * 21 / 1000 + lateness_max(ttl) + kCommitSlack;
  if (now > until) {
    report_violation(fmt::format("lease {} ended {} us later than allowed", lease, (now - until).count() / 1000));
  }
}

void NodeCheck::note_reported_gone(LeaseId lease, Instant now) {
  const auto trust = lease_validity_.find(lease);
  if (options_.unbounded_clock_drift || trust == lease_validity_.end() || expired_at_.contains(lease)) return;
  // The expiry may be proposed but not yet applied. Even so, the holder's TTL must have run out.
  const Instant until = trust->second.sent + trust->second.ttl;
  if (now < until) {
    report_violation(fmt::format("the holder of lease {} was told that it is gone, {} us before it may end", lease,
                                 (until - now).count() / 1000));
  }
}

void NodeCheck::note_event(const std::string& watcher, WatchPosition& place, int64_t revision, const Event& event) {
  if (revision != place.revision) {
    // The watcher must have received all of the previous revision and skipped no revision with events.
    const auto before = events_by_revision_.find(place.revision);
    const size_t of_it = before == events_by_revision_.end() ? 0 : before->second.size();
    const auto next = events_by_revision_.upper_bound(place.revision);
    if (revision < place.revision || (place.events != 0 && place.events != of_it) ||
        next == events_by_revision_.end() || next->first != revision) {
      report_violation(fmt::format("watcher {} got revision {} after event {} of revision {}", watcher, revision,
                                   place.events, place.revision));
      return;
    }
    place = {.revision = revision};
  }
  const auto written = events_by_revision_.find(revision);
  if (written == events_by_revision_.end() || place.events >= written->second.size() ||
      written->second[place.events] != event) {
    report_violation(fmt::format("watcher {} got '{}' = '{}' as event {} of revision {}, which is not what happened",
                                 watcher, event.key, event.value, place.events, revision));
    return;
  }
  ++place.events;
}

void NodeCheck::note_compacted(const std::string& watcher, WatchPosition& place, int64_t revision) {
  if (revision > compacted_revision_ || revision <= place.revision) {
    report_violation(fmt::format("watcher {} after revision {} was told that all before {} is compacted, and it is {}",
                                 watcher, place.revision, revision, compacted_revision_));
  }
  place = {.revision = revision - 1};
}

std::string NodeCheck::check_operations(const std::vector<NodeOperation>& operations) const {
  using Kind = NodeOperation::Kind;
  // Index the events by key, in revision order.
  std::map<std::string, std::vector<std::pair<int64_t, const Event*>>> by_key;
  for (const auto& [revision, events] : events_by_revision_) {
    for (const Event& event : events) by_key[event.key].emplace_back(revision, &event);
  }
  std::vector<const NodeOperation*> done;
  for (const NodeOperation& operation : operations) {
    const bool writes = operation.kind == Kind::kPut || operation.kind == Kind::kSwap;
    const auto written = writes ? revision_by_value_.find(operation.value) : revision_by_value_.end();
    const bool is_written = written != revision_by_value_.end();
    if (operation.outcome == NodeOutcome::kRefused && is_written) {
      return fmt::format("'{}' was refused and is written at revision {}", operation.value, written->second);
    }
    if (operation.outcome != NodeOutcome::kDone) continue;
    if (writes && operation.changed && (!is_written || written->second != operation.revision)) {
      return fmt::format("'{}' was acknowledged at revision {} and is not there", operation.value, operation.revision);
    }
    if (operation.kind == Kind::kSwap && !operation.changed && is_written) {
      return fmt::format("'{}' should not have been written, but is at revision {}", operation.value, written->second);
    }
    done.push_back(&operation);
  }
  // A read must match the key's state at its revision. The result of a swap or delete must follow from the state
  // before.
  for (const NodeOperation* operation : done) {
    if (operation->kind == Kind::kPut) continue;
    const auto& states = by_key[operation->key];
    const int64_t at = operation->changed ? operation->revision - 1 : operation->revision;
    const auto after = std::ranges::upper_bound(states, at, {}, [](const auto& one) { return one.first; });
    const bool exists = after != states.begin() && std::prev(after)->second->is_put;
    const int64_t revision = exists ? std::prev(after)->first : 0;
    const std::string value = exists ? std::prev(after)->second->value : std::string();
    const std::string was = fmt::format("'{}' of revision {}", value, revision);
    const bool reads = operation->kind == Kind::kGet || (operation->kind == Kind::kSwap && !operation->changed);
    if (reads && (revision != operation->mod_revision || value != operation->read)) {
      return fmt::format("a read of '{}' at revision {} gave '{}' of {}, and it was {}", operation->key,
                         operation->revision, operation->read, operation->mod_revision, was);
    }
    if (operation->kind == Kind::kSwap && operation->changed != (revision == operation->expected)) {
      return fmt::format("a swap of '{}' that expected revision {} {} at revision {}, and before it was {}",
                         operation->key, operation->expected, operation->changed ? "wrote" : "did not write",
                         operation->revision, was);
    }
    if (operation->kind != Kind::kDelete) continue;
    const bool deletes = after != states.end() && after->first == operation->revision && !after->second->is_put;
    if (operation->changed ? !exists || !deletes : exists) {
      return fmt::format("a delete of '{}' said {} at revision {}, and before it was {}", operation->key,
                         operation->changed ? "deleted" : "nothing there", operation->revision, was);
    }
  }
  // Check real-time order: an operation that starts after another has returned must see at least the same revision.
  std::vector<const NodeOperation*> by_return = done;
  std::ranges::sort(done, {}, &NodeOperation::called);
  std::ranges::sort(by_return, {}, &NodeOperation::returned);
  size_t returned = 0;
  int64_t newest = 0;
  for (const NodeOperation* operation : done) {
    for (; returned < by_return.size() && by_return[returned]->returned < operation->called; ++returned) {
      newest = std::max(newest, by_return[returned]->revision);
    }
    if (operation->revision < newest || (operation->changed && operation->revision == newest)) {
      return fmt::format("{} of '{}' started after revision {} was returned, but saw revision {}",
                         operation->changed ? "a write" : "a read", operation->key, newest, operation->revision);
    }
  }
  return {};
}

}  // namespace conclave::sim
