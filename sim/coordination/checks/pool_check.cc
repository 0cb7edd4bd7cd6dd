#include "sim/coordination/checks/pool_check.h"

#include <algorithm>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "coordination/pool/pool_upkeep.h"

namespace conclave::sim {
namespace {

using std::chrono::seconds;

// An item whose owner is lost within this time kHeldBackLosses times in a row is reassigned with a backoff. After
// kOwnerLossesMax such losses, the backoff is longer than a run.
constexpr Duration kQuickLossWindow = seconds(62);
constexpr uint32_t kHeldBackLosses = 3;
constexpr uint32_t kOwnerLossesMax = 5;
constexpr size_t kSetAsideFailures = 3;
constexpr Duration kFirstRest = seconds(1);

}  // namespace

// ---- Committed entries ----

void PoolCheck::on_command(const NodeCheck::AppliedCommand& command) {
  current_command_ = command;
  for (const NodeCheck::RecordChange& change : command.records) {
    if (const auto item = coordination::parse_part_record_key(coordination::kWeightRecordPrefix, change.key)) {
      coordination::WeightRecord& weight = weights_[{std::string(item->pool), std::string(item->item)}];
      if (!change.is_put || !coordination::decode(change.value, weight)) weight = {};
    }
    if (const auto lease = coordination::parse_away_record_key(change.key)) {
      away_.erase(*lease);
      if (change.is_put) away_.insert(*lease);
    }
    if (const auto drained = coordination::parse_drain_record_key(change.key)) {
      const Name name{std::string(drained->pool), std::string(drained->worker)};
      drain_records_[name].erase(change.key);
      if (change.is_put) drain_records_[name].insert(change.key);
      // A drain ends the reservation of items, as an heir does.
      if (change.is_put) delay_check_.on_worker_joined(name);
    }
    const std::optional<coordination::WorkerName> worker = coordination::parse_worker_record_key(change.key);
    if (!worker) continue;
    const Name name{std::string(worker->pool), std::string(worker->worker)};
    workers_.erase(name);
    if (change.is_put) delay_check_.on_worker_joined(name);
    if (change.is_put && !coordination::decode(change.value, workers_[name])) {
      check_.report_violation(fmt::format("the record of worker {} of {} cannot be read", name.second, name.first));
    }
  }
}

void PoolCheck::on_event(int64_t revision, const NodeCheck::Event& event) {
  const ByteView key = event.key;
  if (key.starts_with(kPoolKeyPrefix)) {
    delay_check_.on_settings(current_command_.index, event.key.substr(kPoolKeyPrefix.size()), event.value);
    return;
  }
  if (key.starts_with(kOwnershipKeyPrefix)) {
    if (const auto name = parse_item_key("pool", key.substr(kOwnershipKeyPrefix.size())))
      on_owner_key_event(revision, *name, event);
    return;
  }
  const auto name = parse_item_key("pool", key);
  if (!name) return;
  if (name->first.ends_with(kWorkersSide)) {
    const Name worker{name->first.substr(0, name->first.size() - kWorkersSide.size()), name->second};
    worker_leases_[worker] = event.is_put ? event.lease : LeaseId();
  } else if (!event.is_put || event.lease.is_set()) {
    item_create_revisions_.erase(*name);
    delay_check_.on_item_deleted(*name);
  } else {
    item_create_revisions_.try_emplace(*name, revision);
  }
}

void PoolCheck::on_owner_key_event(int64_t revision, const Name& name, const NodeCheck::Event& event) {
  const auto before = owners_.find(name);
  if (!event.is_put) {
    if (before == owners_.end()) return;
    ended_ownerships_.insert(*before);
    owners_.erase(before);
    return;
  }
  const bool by_leader = current_command_.header.kind == keyspace::CommandKind::kInternal;
  if (!by_leader) check_.report_violation(fmt::format("a client wrote the owner of {} of {}", name.second, name.first));
  if (before == owners_.end()) {
    const Owner owner{
        .token = revision, .lease = event.lease, .value = event.value, .granted_at = current_command_.now};
    owners_[name] = owner;
    on_grant(name, owner);
    return;
  }
  const coordination::OwnerValue was = coordination::owner_value_of(before->second.value);
  const coordination::OwnerValue is = coordination::owner_value_of(event.value);
  if (event.lease != before->second.lease || is.worker != was.worker) {
    check_.report_violation(fmt::format("{} of {} was {}'s and is taken by {}", name.second, name.first,
                                        before->second.value, event.value));
  }
  if (was.next.empty() && !is.next.empty()) ++return_request_count_;
  before->second.value = event.value;
}

void PoolCheck::on_grant(const Name& name, const Owner& owner) {
  ++grant_count_;
  const auto complain = [&](const std::string& what) {
    check_.report_violation(fmt::format("{} of {} was given to {}, {}", name.second, name.first, owner.value, what));
  };
  if (current_command_.header.term.value() == 0) complain("but not by a leader");
  if (!item_create_revisions_.contains(name)) complain("and there is no such item");
  const Name worker{name.first, owner.value};
  const auto lease = worker_leases_.find(worker);
  if (!workers_.contains(worker)) complain("which is not an active worker");
  if (lease != worker_leases_.end() && lease->second.is_set() && lease->second != owner.lease)
    complain("which has been replaced");
  if (count_owned_by(name.first, owner.lease) > capacity_of(worker)) complain("which is at capacity");
  delay_check_.on_granted(current_command_.now, name, owner.value);
  const std::optional<OwnershipBeliefs::ConflictingOwner> rival =
      beliefs_.find_conflicting_owner(name, owner.token, revoked_leases_);
  if (rival && !options_.unbounded_clock_drift) {
    complain(fmt::format("while session {:x} relies on token {}", rival->session, rival->token));
  }
}

void PoolCheck::on_command_end() {
  check_ended_ownerships();
  delay_check_.on_records(current_command_);
}

// Checks that each ownership ended by the last command was ended legitimately.
void PoolCheck::check_ended_ownerships() {
  for (const auto& [name, owner] : std::exchange(ended_ownerships_, {})) {
    const keyspace::CommandHeader& by = current_command_.header;
    const auto asked = pending_returns_.find({static_cast<int64_t>(by.session.value()), by.sequence});
    const bool is_returned = asked != pending_returns_.end() && asked->second.pool() == name.first &&
                             asked->second.item() == name.second && asked->second.token() == owner.token;
    if (!is_returned) {
      check_.report_violation(fmt::format("{} of {} was taken from {} with token {}, and it had not given it back",
                                          name.second, name.first, owner.value, owner.token));
    }
    if (is_returned && asked->second.keep_ms() > 0) {
      on_item_freed(name, owner, std::chrono::milliseconds(asked->second.keep_ms()));
    }
    const bool was_asked = !coordination::owner_value_of(owner.value).next.empty();
    const bool is_soon = current_command_.now < owner.granted_at + kQuickLossWindow;
    quick_loss_counts_[name] = is_soon && !was_asked ? quick_loss_counts_[name] + 1 : 0;
    if (was_asked || (is_returned && asked->second.keep_ms() > 0)) continue;
    on_failure(name.first, owner, false);
    items_returned_unasked_.insert(name);
  }
}

void PoolCheck::on_failure(const std::string& pool, const Owner& owner, bool is_crash) {
  const Name worker(pool, coordination::owner_value_of(owner.value).worker);
  last_failure_at_[worker] = current_command_.now;
  auto& failures = failures_[worker];
  failures.emplace(owner.lease, is_crash ? 0 : static_cast<int64_t>(failures.size()) + 1);
}

// A server that lags or restarts sees a late failure as an early one, so all of them count here.
bool PoolCheck::may_be_set_aside(const Name& worker) const {
  const auto failures = failures_.find(worker);
  return failures != failures_.end() && failures->second.size() >= kSetAsideFailures;
}

void PoolCheck::on_lease_ended(LeaseId lease, bool expired) {
  // An operator's kill uses the expiry command, but without a term.
  const bool is_revoked = !expired || current_command_.header.term.value() == 0;
  if (is_revoked) revoked_leases_.insert(lease);
  for (auto at = ended_ownerships_.begin(); at != ended_ownerships_.end();) {
    if (at->second.lease != lease) {
      ++at;
      continue;
    }
    const bool is_soon = current_command_.now < at->second.granted_at + kQuickLossWindow;
    quick_loss_counts_[at->first] = is_soon ? quick_loss_counts_[at->first] + 1 : 0;
    if (expired) on_item_freed(at->first, at->second, {});
    if (expired) on_failure(at->first.first, at->second, true);
    at = ended_ownerships_.erase(at);
  }
}

void PoolCheck::on_item_freed(const Name& name, const Owner& owner, Duration keep) {
  const std::string worker(coordination::owner_value_of(owner.value).worker);
  delay_check_.on_item_freed(current_command_, name, worker, keep,
                             workers_.contains({name.first, worker}) || !drain_records_[{name.first, worker}].empty());
  const auto item = item_create_revisions_.find(name);
  if (item == item_create_revisions_.end() || item->second > owner.token) delay_check_.on_item_deleted(name);
}

void PoolCheck::check_delays_end(Instant now, const ServiceTime& service) {
  delay_check_.check_delays_end(now, service, [this](const Name& item) { return can_be_granted(item); });
}

// A worker's room may be reserved for items that others are asked to give back.
bool PoolCheck::can_be_granted(const Name& item) const {
  const auto losses = quick_loss_counts_.find(item);
  if (losses != quick_loss_counts_.end() && losses->second >= kHeldBackLosses) return false;
  return std::ranges::any_of(worker_leases_, [&](const auto& worker) {
    if (worker.first.first != item.first || !worker.second.is_set() || away_.contains(worker.second)) return false;
    // A worker on probation rests after its first failure already, and gets no failed items meanwhile.
    const Duration rest = may_be_set_aside(worker.first) ? kQuickLossWindow : kFirstRest;
    const auto failed = last_failure_at_.find(worker.first);
    if (failed != last_failure_at_.end() && current_command_.now < failed->second + rest) return false;
    const auto load = std::ranges::count_if(owners_, [&](const auto& owned) {
      return owned.first.first == item.first &&
             (owned.second.lease == worker.second ||
              coordination::owner_value_of(owned.second.value).next == worker.first.second);
    });
    return load < capacity_of(worker.first);
  });
}

uint32_t PoolCheck::capacity_of(const Name& worker) const {
  const auto found = workers_.find(worker);
  if (found == workers_.end() || found->second.is_drained) return 0;
  return found->second.capacity;
}

size_t PoolCheck::count_owned_by(const std::string& pool, LeaseId lease) const {
  return static_cast<size_t>(std::ranges::count_if(
      owners_, [&](const auto& each) { return each.first.first == pool && each.second.lease == lease; }));
}

// ---- Workers ----

void PoolCheck::note_request(int64_t session, const v1::SessionRequest& request) {
  if (request.has_give_back()) pending_returns_[{session, request.sequence()}] = request.give_back();
}

void PoolCheck::note_work_started(const std::string& pool, const std::string& item, int64_t token, int64_t session,
                                  const OwnershipBeliefs::ClientView& owner) {
  beliefs_.begin({pool, item}, token, session, owner);
  if (options_.unbounded_clock_drift || !owner.is_safe() || revoked_leases_.contains(LeaseId(session))) return;
  if (const std::optional<OwnershipBeliefs::ConflictingOwner> rival =
          beliefs_.find_conflicting_owner({pool, item}, token, revoked_leases_)) {
    check_.report_violation(fmt::format("sessions {:x} and {:x} both rely on {} of {}, with tokens {} and {}", session,
                                        rival->session, item, pool, token, rival->token));
  }
}

void PoolCheck::note_work_stopped(const std::string& pool, const std::string& item, int64_t token) {
  beliefs_.end({pool, item}, token);
}

void PoolCheck::note_write(const std::string& pool, const std::string& item, int64_t token, int64_t session) {
  FencedResource& resource = fenced_resources_[{pool, item}];
  if (token < resource.highest_token) {
    ++refused_write_count_;
    return;
  }
  if (token == resource.highest_token && resource.writer_session != session) {
    check_.report_violation(fmt::format("sessions {:x} and {:x} wrote to {} of {} under one token", session,
                                        resource.writer_session, item, pool));
  }
  resource = {.highest_token = token, .writer_session = session};
}

// ---- End-of-run checks ----

uint64_t PoolCheck::weight_of(const Name& item) const {
  const auto weight = weights_.find(item);
  const auto created = item_create_revisions_.find(item);
  const bool applies = weight != weights_.end() && created != item_create_revisions_.end() &&
                       weight->second.created.value() == created->second;
  return applies ? weight->second.weight : 1;
}

// Describes an item whose move would lower the load per weight of the `higher` worker.
std::string PoolCheck::describe_imbalance(const Name& lower, const Name& higher) const {
  const LeaseId to = worker_leases_.at(lower);
  const LeaseId from = worker_leases_.at(higher);
  std::map<LeaseId, uint64_t> loads;
  uint64_t lightest = 0;
  for (const auto& [item, owner] : owners_) {
    if (item.first != lower.first) continue;
    loads[owner.lease] += weight_of(item);
    if (owner.lease == from) lightest = lightest == 0 ? weight_of(item) : std::min(lightest, weight_of(item));
    // The planner offers items to one worker at a time, and waits for a minute if that has just failed them.
    if (owner.lease == from && items_returned_unasked_.contains(item)) return {};
  }
  // With both kinds of weights, the worker that is best for a light item need not be best for a heavy one.
  if (lightest > 1 && std::ranges::any_of(workers_, [](const auto& each) { return each.second.weight > 1; })) return {};
  if (lightest == 0 || may_be_set_aside(higher) ||
      loads[from] * workers_.at(lower).weight <= (loads[to] + lightest) * workers_.at(higher).weight) {
    return {};
  }
  return fmt::format("workers {} and {} of {} have loads of {} and {}", lower.second, higher.second, lower.first,
                     loads[to], loads[from]);
}

std::string PoolCheck::describe_pending_assignment() const {
  // Maps each pool to its active workers and the number of items that each of them owns.
  std::map<std::string, std::vector<std::pair<Name, size_t>>> serving;
  for (const auto& [worker, record] : workers_) {
    const auto lease = worker_leases_.find(worker);
    if (lease == worker_leases_.end() || !lease->second.is_set()) continue;
    const size_t held = count_owned_by(worker.first, lease->second);
    if (held > capacity_of(worker)) {
      return fmt::format("worker {} of {} has {} items, more than its capacity", worker.second, worker.first, held);
    }
    serving[worker.first].emplace_back(worker, held);
  }
  for (const auto& [name, owner] : owners_) {
    if (coordination::owner_value_of(owner.value).next.empty()) continue;
    return fmt::format("{} of {} is asked back from {}", name.second, name.first, owner.value);
  }
  for (const auto& [pool, workers] : serving) {
    for (const auto& [worker, held] : workers) {
      if (held >= capacity_of(worker)) continue;
      for (const auto& [item, revision] : item_create_revisions_) {
        const auto losses = quick_loss_counts_.find(item);
        if (item.first != pool || owners_.contains(item)) continue;
        if (losses != quick_loss_counts_.end() && losses->second >= kOwnerLossesMax) continue;
        return fmt::format("{} of {} has no owner, and worker {} has room", item.second, pool, worker.second);
      }
      if (may_be_set_aside(worker)) continue;
      for (const auto& [other, others] : workers) {
        if (std::string why = describe_imbalance(worker, other); !why.empty()) return why;
      }
    }
  }
  return {};
}

}  // namespace conclave::sim
