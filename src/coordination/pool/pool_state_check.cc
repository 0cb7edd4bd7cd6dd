// Checks the planners of pools, and the items and tasks that attached sessions were told of (state_check.h).
#include <algorithm>

#include "base/key_layout.h"
#include "coordination/common/state_check.h"
#include "coordination/common/timer_record.h"
#include "coordination/pool/pools.h"
#include "coordination/work/balance_records.h"
#include "coordination/work/session_items.h"
#include "keyspace/tables/clearance.h"

namespace conclave::coordination {

// ---- Pools ----

void Pools::check_state(StateCheck& check) const {
  size_t pools = 0;
  size_t deadlines = 0;
  check.for_each_key(std::string(kPoolKeyPrefix), [&](ByteView name, const keyspace::KeyValue&) {
    const std::optional<v1::PoolSettings> written = pool_settings(check.view(), name);
    if (!written) return;
    ++pools;
    check.begin("pool", name);
    const auto found = pools_.find(name);
    if (!check.expect(found != pools_.end() && found->second->is_loaded, "it is not loaded")) return;
    const Pool& pool = *found->second;
    check.expect(pool.planner.settings() == planner_settings_of(check.view(), name, *written),
                 "its settings differ from its key");
    check.expect(pool.has_command_in_flight || pool.items.empty(), "it has items in flight without a command");
    if (pool.deadline != kNever) {
      ++deadlines;
      check.expect(pool_deadlines_.contains({pool.deadline, found->first}), "its deadline is not scheduled");
    }
    const std::string weights = weight_record_key(name, {});
    check.for_each_record(weights, [&](ByteView key, const keyspace::Record&) {
      const ByteView item = key.substr(weights.size());
      check.expect(pool.ended_weights.contains(item) == (weight_of(check.view(), name, item) == 1),
                   "the index is wrong about whether the weight of {} has ended", item);
    });
    check_workers(check, found->first, pool.planner);
    pool.planner.check_state(check, found->first, pool.items);
  });
  check.begin("pools");
  check.expect_count("pools", pools_.size(), pools);
  check.expect_count("deadlines", pool_deadlines_.size(), deadlines);
  for (const std::string& name : pools_to_plan_) {
    check.expect(pools_.contains(name), "{} is to be planned, but does not exist", name);
  }
}

// Two concurrent Serves can give a session two names. It then serves under one of them.
void Pools::check_workers(StateCheck& check, const std::string& name, const Planner& planner) const {
  const keyspace::View& view = check.view();
  std::set<LeaseId> with_record;
  size_t serving = 0;
  const std::string prefix = worker_record_key(name, {});
  check.for_each_record(prefix, [&](ByteView key, const keyspace::Record& record) {
    WorkerRecord written;
    if (!decode(record.value, written)) return;
    with_record.insert(record.lease);
    const Planner::Worker* const worker = planner.find_worker(key.substr(prefix.size()));
    if (worker == nullptr) return;
    ++serving;
    const bool is_allowed = may_work_(record.lease, name);
    const bool has_user = view.system_record(keyspace::session_user_key(session_of(record.lease))) != nullptr;
    const bool has_capacity = !written.is_drained && (is_allowed || !has_user);
    check.expect(worker->lease == record.lease && worker->record_written_at == record.last_write_index &&
                     worker->weight == written.weight && worker->is_away == is_away(view, record.lease),
                 "worker {} differs from its record", worker->name);
    check.expect(worker->capacity == (has_capacity ? written.capacity : 0) && worker->takes_no_more == !is_allowed,
                 "worker {} has the wrong capacity or permission", worker->name);
  });
  size_t registered = 0;
  planner.for_each_worker([&](const Planner::Worker& worker) { registered += worker.is_registered ? 1 : 0; });
  check.expect_count("workers that serve under a recorded name", serving, with_record.size());
  check.expect_count("registered workers", registered, with_record.size());
}

// ---- The planner of one pool ----

// What the planner's counters should say, added up from its items.
struct Planner::Totals {
  struct OfWorker {
    uint32_t owned = 0;
    uint32_t incoming = 0;
    uint32_t outgoing = 0;
    uint32_t late = 0;
    uint32_t promised = 0;
    uint64_t load = 0;
    size_t movable = 0;
    std::map<uint32_t, uint32_t> granted_at;
  };
  std::map<const WorkerState*, OfWorker> workers;
  std::map<ItemState, size_t> states;
  UnservedCounts withheld{};
  size_t items = 0;
  size_t owned = 0;
  size_t weighted = 0;
  size_t reserved = 0;
  size_t histories = 0;
  size_t awaiting = 0;
  size_t deadlines = 0;
};

void Planner::check_state(StateCheck& check, const std::string& pool, const std::vector<std::string>& in_flight) const {
  Totals totals;
  for (const auto& [lease, worker] : workers_) totals.workers[&worker] = {};
  for (const Items::Table& table : items_.tables()) {
    for (const Entry& entry : table) {
      const auto is_known = [&](const WorkerState* worker) {
        return worker == nullptr || totals.workers.contains(worker);
      };
      if (!check.expect(is_known(entry.second.owner) && is_known(entry.second.next),
                        "item {} refers to a worker that is gone", entry.first)) {
        return;
      }
      check_item_against_keys(check, pool, entry, std::ranges::find(in_flight, entry.first) != in_flight.end());
      check_item_filing(check, entry, totals);
    }
  }
  const auto is_direct_item = [](ByteView name) { return name.find('/') == ByteView::npos && is_item_name(name); };
  size_t ignored = 0;
  check.for_each_key(item_key(pool, {}), [&](ByteView name, const keyspace::KeyValue& key) {
    if (!is_direct_item(name) || key.lease.is_set() || items_.find(name) != nullptr) return;
    if (check.expect(ignored_items_.contains(name), "item {} is not in the index", name)) ++ignored;
  });
  check.for_each_key(ownership_key(pool, {}), [&](ByteView name, const keyspace::KeyValue&) {
    check.expect(!is_direct_item(name) || items_.find(name) != nullptr, "the owner of {} is not in the index", name);
  });
  for (const std::string& name : unrecorded_losses_) {
    check.expect(items_.find(name) != nullptr, "the loss of {} is left over", name);
  }
  check.expect_count("items", items_.size(), totals.items);
  check.expect_count("ignored items", ignored_items_.size(), ignored);
  check.expect_count("owned items", owned_count_, totals.owned);
  check.expect_count("weighted items", weighted_count_, totals.weighted);
  check.expect_count("recalled items", recalled_count_, totals.states[ItemState::kRecalling]);
  check.expect_count("offered items", offered_items_.size(), totals.states[ItemState::kOffered]);
  check.expect_count("grants in flight", grants_in_flight_, totals.states[ItemState::kGranting]);
  check.expect_count("free items", free_items_.size() + failed_items_.size(),
                     totals.states[ItemState::kFree] - totals.reserved);
  check.expect_count("reserved items", reserved_items_.size(), totals.reserved);
  check.expect_count("stale items", stale_items_.size(), totals.states[ItemState::kStale]);
  check.expect_count("histories of items", histories_.size(), totals.histories);
  check.expect_count("deadlines of items", item_deadlines_.size(), totals.deadlines);
  check.expect_count("items that await a worker", awaiting_items_.size(), totals.awaiting);
  const auto is_leaver = [](const auto& each) { return each.second.filed.is_leaver; };
  check.expect_count("leavers", leaver_count_, static_cast<size_t>(std::ranges::count_if(workers_, is_leaver)));
  check.expect(withheld_counts_ == totals.withheld, "the counts of withheld items are wrong");
  check_workers(check, totals);
}

void Planner::check_item_against_keys(StateCheck& check, const std::string& pool, const Entry& entry,
                                      bool is_in_flight) const {
  const auto& [name, item] = entry;
  const std::optional<keyspace::KeyValue> key = check.view().get(item_key(pool, name));
  const std::optional<keyspace::KeyValue> owner = check.view().get(ownership_key(pool, name));
  check.expect(item.created == (key && !key->lease.is_set() ? key->create : Revision()), "item {} differs from its key",
               name);
  check.expect(item.weight == weight_of(check.view(), pool, name), "item {} differs from its weight", name);
  check.expect(is_in_flight || (!item.is_unconfirmed && item.state != ItemState::kGranting),
               "item {} waits for a command that is not in flight", name);
  const bool has_unowned_state =
      item.state == ItemState::kFree || item.state == ItemState::kWithheld || item.state == ItemState::kGranting;
  if (!owner) {
    check.expect(has_unowned_state && item.owner == nullptr && item.token == Revision(),
                 "item {} has an owner only in the index", name);
    // A deleted item is remembered until its delay ends.
    check.expect(item.created != Revision() || item.state == ItemState::kWithheld, "item {} is left over", name);
    return;
  }
  check.expect(
      !has_unowned_state && item.owner != nullptr && item.owner->lease == owner->lease && item.token == owner->create,
      "item {} differs from its ownership key", name);
  if (is_in_flight) return;
  const keyspace::Record* const offer = check.view().system_record(offer_record_key(pool, name));
  const bool is_offer_of_use = offer != nullptr && item.next != nullptr && item.next->lease == offer->lease;
  check.expect(
      is_offer_of_use || (item.state != ItemState::kOffered && (offer == nullptr || ended_offers_.contains(name))),
      "the index is wrong about the offer of {}", name);
  const bool is_recalled = !owner_value_of(owner->value).next.empty();
  const bool is_stale = item.created == Revision() || item.created > item.token;
  check.expect((item.state == ItemState::kRecalling) == is_recalled, "the index is wrong about the recall of {}", name);
  check.expect((item.state == ItemState::kStale) == (is_stale && !is_recalled),
               "the index is wrong about whether {} was deleted under its owner", name);
}

void Planner::check_item_filing(StateCheck& check, const Entry& entry, Totals& totals) const {
  const auto& [name, item] = entry;
  ++totals.items;
  ++totals.states[item.state];
  if (item.weight > 1) ++totals.weighted;
  if (item.next != nullptr) {
    Totals::OfWorker& next = totals.workers[item.next];
    ++next.incoming;
    next.load += item.weight;
    if (item.owner != nullptr) ++next.promised;
  }
  const ItemList* list = nullptr;
  if (item.owner != nullptr) {
    ++totals.owned;
    Totals::OfWorker& owner = totals.workers[item.owner];
    ++owner.owned;
    ++owner.granted_at[item.granted_at_seconds];
    if (!item.is_outgoing()) owner.load += item.weight;
    if (item.is_outgoing()) ++owner.outgoing;
    if (item.state == ItemState::kRecalling && item_deadlines_.contains({kNever, name})) ++owner.late;
    if (item.state == ItemState::kOwned) {
      ++owner.movable;
      list = &item.owner->movable_items;
    }
  }
  if (item.state == ItemState::kStale) list = &stale_items_;
  if (item.state == ItemState::kFree) list = item.next == nullptr ? &free_items_ : &reserved_items_;
  if (list == &free_items_ && item.has_failed) list = &failed_items_;
  if (list == &reserved_items_) ++totals.reserved;
  const auto history = histories_.find(&entry);
  if (history != histories_.end()) ++totals.histories;
  if (list != nullptr) {
    check.expect(list->contains(entry), "item {} is not in its list", name);
  } else if (item.state != ItemState::kGranting) {
    ++totals.deadlines;
    const bool is_scheduled = history != histories_.end() && item_deadlines_.contains({history->second.deadline, name});
    check.expect(is_scheduled, "item {} has no deadline", name);
    if (!is_scheduled || item.state != ItemState::kWithheld) return;
    ++totals.withheld[history->second.why];
    if (const auto worker = awaited_worker_of(history->second)) {
      ++totals.awaiting;
      check.expect(awaiting_items_.contains({*worker, name}), "item {} does not await its worker", name);
    }
  }
}

void Planner::check_workers(StateCheck& check, Totals& totals) const {
  size_t serving = 0;
  size_t available = 0;
  size_t promised = 0;
  size_t last_choices = 0;
  size_t donors = 0;
  size_t over_capacity = 0;
  for (const auto& [lease, worker] : workers_) {
    const Totals::OfWorker& counted = totals.workers[&worker];
    check.expect(worker.owned_items == counted.owned && worker.incoming_items == counted.incoming &&
                     worker.outgoing_items == counted.outgoing && worker.late_items == counted.late &&
                     worker.movable_items.size() == counted.movable && worker.promised_items == counted.promised &&
                     worker.load == counted.load && std::ranges::includes(counted.granted_at, worker.young_items),
                 "the counts of worker {} differ from its items", worker.name);
    check.expect(worker.is_registered || counted.owned + counted.incoming > 0, "worker {} is left over", worker.name);
    check.expect(worker.is_registered == (find_serving_worker(worker.name) == &worker),
                 "worker {} is filed wrongly by name", worker.name);
    const Filing filing = filing_of(worker);
    check.expect(worker.filed == filing && available_workers_.contains(filing.rank) == (filing.room == Room::kSpare) &&
                     promised_workers_.contains(filing.rank) == (filing.room == Room::kPromised) &&
                     donor_workers_.contains(filing.rank) == filing.is_donor &&
                     over_capacity_workers_.contains(lease) == filing.is_over_capacity,
                 "worker {} is filed wrongly by load", worker.name);
    check.expect(!worker.is_registered || worker.is_set_aside == failures_.is_set_aside(worker.who()),
                 "the index is wrong about whether worker {} is set aside", worker.name);
    if (worker.is_registered) ++serving;
    if (filing.room == Room::kSpare) ++available;
    if (filing.room == Room::kPromised) ++promised;
    if (filing.room == Room::kLastChoice) ++last_choices;
    if (filing.is_donor) ++donors;
    if (filing.is_over_capacity) ++over_capacity;
  }
  check.expect_count("workers whose room is promised", promised_workers_.size(), promised);
  check.expect_count("last choices", last_choices_.size(), last_choices);
  check.expect_count("serving workers", serving_workers_.size(), serving);
  check.expect_count("available workers", available_workers_.size(), available);
  check.expect_count("workers with movable items", donor_workers_.size(), donors);
  check.expect_count("workers over capacity", over_capacity_workers_.size(), over_capacity);
}

// ---- What attached sessions own ----

void SessionItems::check_state(StateCheck& check) const {
  check.begin("owned items");
  size_t total = 0;
  for (const auto& [session, keys] : keys_by_session_) {
    check.expect(registry_.is_attached(session), "session {} is left over", session.value());
    size_t owned = 0;
    for (const std::string& key : check.view().lease_keys(lease_of(session), kOwnershipKeyPrefix, SIZE_MAX)) {
      const std::optional<keyspace::KeyValue> written = check.view().get(key);
      if (!written || !key.starts_with(kOwnershipKeyPrefix)) break;
      ++owned;
      const auto known = ownerships_.find(key);
      if (!check.expect(known != ownerships_.end() && keys.contains(key), "{} is not tracked", key)) continue;
      check.expect(known->second.session == session && known->second.token == written->create.value() &&
                       known->second.is_recalled == !owner_value_of(written->value).next.empty(),
                   "{} differs from its key", key);
    }
    check.expect_count("keys of a session", keys.size(), owned);
    total += owned;
  }
  check.expect_count("ownerships", ownerships_.size(), total);
  size_t offers = 0;
  check.for_each_record(std::string(kOfferRecordPrefix), [&](ByteView key, const keyspace::Record& record) {
    if (!keys_by_session_.contains(session_of(record.lease))) return;
    ++offers;
    const auto known = offers_.find(key);
    check.expect(known != offers_.end() && known->second.number == record.last_write_index, "{} is not tracked", key);
  });
  check.expect_count("offers", offers_.size(), offers);
  check.expect_count("unprocessed changes", changed_keys_.size() + keys_with_new_values_.size(), 0);
}

}  // namespace conclave::coordination
