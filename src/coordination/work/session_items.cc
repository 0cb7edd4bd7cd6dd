#include "coordination/work/session_items.h"

#include <utility>

#include "base/key_layout.h"
#include "base/key_strings.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "coordination/work/item_errors.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/task_attachments.h"

namespace conclave::coordination {
namespace {

constexpr int kItemsPerMessageMax = 1000;
constexpr size_t kMessageBytesMax = size_t{1} << 20;
constexpr size_t kKeysPerBatch = 1024;
constexpr size_t kSessionsPerTurn = 256;

void set_item(v1::OwnedItem& out, ByteView item, int64_t token) {
  out.set_item(std::string(item));
  out.set_token(token);
}

void set_value(v1::OwnedItem& out, const keyspace::View& view, ByteView pool) {
  const std::optional<keyspace::KeyValue> item = find_item(view, pool, out.item());
  if (!item) return;
  out.set_revision(item->mod.value());
  const bool is_task = is_queue(view, pool);
  if (is_task) {
    out.set_attempts(task_record(view, pool, *item).attempts);
    if (const ByteView headers = find_headers(view, pool, *item); !headers.empty())
      (void)decode_headers(headers, *out.mutable_headers());
  }
  if (item->value.size() <= (is_task ? kTaskBytesMax : kItemValueBytesMax)) {
    out.set_value(std::string(item->value));
  } else {
    out.set_large(true);
  }
}

int64_t number_of(LogIndex offered_at) {
  return static_cast<int64_t>(offered_at.value());
}

PoolItemName parse_ownership_key(ByteView owner_key) {
  return parse_item_key(owner_key.substr(kOwnershipKeyPrefix.size())).value_or(PoolItemName());
}

}  // namespace

std::vector<v1::OwnedItem> items_owned_by(const keyspace::View& view, SessionId session, ByteView name) {
  std::vector<v1::OwnedItem> items;
  const std::string prefix = ownership_key(name, {});
  for (std::string from = prefix;;) {
    const std::vector<std::string> keys = view.lease_keys(lease_of(session), from, kKeysPerBatch);
    for (const std::string& key : keys) {
      if (!key.starts_with(prefix)) return items;
      const std::optional<keyspace::KeyValue> owned = view.get(key);
      const PoolItemName parsed = parse_ownership_key(key);
      if (!owned || parsed.pool != name) continue;
      set_item(items.emplace_back(), parsed.item, owned->create.value());
      set_value(items.back(), view, name);
    }
    if (keys.size() < kKeysPerBatch) return items;
    from = keys.back() + '\0';
  }
}

// Splits the updates for one pool or queue into messages of limited size.
class SessionItems::ItemMessages {
 public:
  // Returns the message to append to, and starts a new one if the last is full.
  [[nodiscard]] v1::Items& last() {
    if (messages_.empty() || messages_.back().yours_size() + messages_.back().offered_size() == kItemsPerMessageMax ||
        bytes_ > kMessageBytesMax) {
      bytes_ = 0;
      messages_.emplace_back();
    }
    return messages_.back();
  }
  // `add_to_list` chooses one of the lists whose items have values.
  void add(v1::OwnedItem* (v1::Items::*add_to_list)(), const PoolItemName& name, int64_t token,
           const keyspace::View& view) {
    v1::OwnedItem& item = *(last().*add_to_list)();
    set_item(item, name.item, token);
    set_value(item, view, name.pool);
    bytes_ += item.ByteSizeLong();
  }
  [[nodiscard]] std::vector<v1::Items>& all() { return messages_; }

 private:
  std::vector<v1::Items> messages_;
  size_t bytes_ = 0;  // the size of the last message
};

void SessionItems::list(SessionId session, const std::string& served_pool) {
  if (!registry_.is_attached(session)) return;
  bool is_worker =
      !served_pool.empty() || backend_.view().system_record(consumer_record_key(lease_of(session))) != nullptr;
  backend_.view().scan_lease_records(lease_of(session), kWorkerRecordPrefix, 1,
                                     [&](ByteView key, const keyspace::Record&) {
                                       is_worker = is_worker || key.starts_with(kWorkerRecordPrefix);
                                       return false;
                                     });
  for (const std::string& key : backend_.view().lease_keys(lease_of(session), kOwnershipKeyPrefix, 1)) {
    is_worker = is_worker || key.starts_with(kOwnershipKeyPrefix);
  }
  // A session that has lost its last item in a very large entry must still be told.
  const auto tracked = keys_by_session_.find(session);
  if (!is_worker && (tracked == keys_by_session_.end() || tracked->second.empty())) return;
  std::set<std::string>& pools = pending_full_lists_[session];
  if (!served_pool.empty()) pools.insert(served_pool);
}

void SessionItems::forget(SessionId session, ByteView key) {
  const auto found = ownerships_.find(key);
  if (found == ownerships_.end() || found->second.session != session) return;
  // A repeated request finds the key again if the session has been granted the item once more.
  const std::optional<keyspace::KeyValue> owned = backend_.view().get(key);
  if (owned && owned->create.value() == found->second.token) return;
  ownerships_.erase(found);
  auto& keys = keys_by_session_.at(session);
  if (const auto listed = keys.find(key); listed != keys.end()) keys.erase(listed);
}

void SessionItems::forget(SessionId session) {
  const auto found = keys_by_session_.find(session);
  if (found == keys_by_session_.end()) return;
  std::erase_if(offers_, [session](const auto& each) { return each.second.session == session; });
  for (const std::string& key : found->second) {
    // After a very large entry, the item's next owner may have been given its full list first.
    const auto owned = ownerships_.find(key);
    if (owned != ownerships_.end() && owned->second.session == session) ownerships_.erase(owned);
  }
  keys_by_session_.erase(found);
}

// ---- Full lists ----

void SessionItems::work() {
  for (size_t left = kSessionsPerTurn; left > 0 && !sessions_to_check_.empty(); --left) {
    list(sessions_to_check_.back());
    sessions_to_check_.pop_back();
  }
  if (pending_full_lists_.empty()) return;
  const auto next = pending_full_lists_.extract(pending_full_lists_.begin());
  const SessionId session = next.key();
  if (!registry_.is_attached(session)) return;
  // Group the items by pool or queue. One in which the session has lost all its items gets an empty list.
  std::map<std::string, ItemMessages> pools;
  for (const std::string& key : keys_by_session_[session])
    (void)pools[std::string(parse_ownership_key(key).pool)].last();
  forget(session);
  const keyspace::View& view = backend_.view();
  auto& own = keys_by_session_[session];
  for (const std::string& pool : next.mapped()) (void)pools[pool].last();
  view.scan_lease_records(lease_of(session), kWorkerRecordPrefix, SIZE_MAX, [&](ByteView key, const keyspace::Record&) {
    const std::optional<WorkerName> worker = parse_worker_record_key(key);
    if (worker) (void)pools[std::string(worker->pool)].last();
    return worker.has_value();
  });
  ConsumerRecord consumer;
  const keyspace::Record* const consumes = view.system_record(consumer_record_key(lease_of(session)));
  if (consumes != nullptr && decode(consumes->value, consumer)) {
    for (const std::string& queue : consumer.queues) (void)pools[queue].last();
  }
  std::string from(kOwnershipKeyPrefix);
  for (bool more = true; more;) {
    const std::vector<std::string> keys = view.lease_keys(lease_of(session), from, kKeysPerBatch);
    more = keys.size() == kKeysPerBatch;
    for (const std::string& key : keys) {
      if (!key.starts_with(kOwnershipKeyPrefix)) {
        more = false;
        break;
      }
      const std::optional<keyspace::KeyValue> owned = view.get(key);
      const PoolItemName name = parse_ownership_key(key);
      if (!owned || name.item.empty()) continue;
      ItemMessages& messages = pools[std::string(name.pool)];
      const int64_t token = owned->create.value();
      messages.add(&v1::Items::add_yours, name, token, view);
      const bool is_recalled = !owner_value_of(owned->value).next.empty();
      if (is_recalled) set_item(*messages.all().back().add_wanted(), name.item, token);
      own.insert(key);
      ownerships_[key] = {.session = session, .token = token, .is_recalled = is_recalled};
    }
    if (more) from = keys.back() + '\0';
  }
  view.scan_lease_records(
      lease_of(session), kOfferRecordPrefix, SIZE_MAX, [&](ByteView key, const keyspace::Record& offer) {
        const std::optional<PoolItemName> name = parse_part_record_key(kOfferRecordPrefix, key);
        if (!name) return false;
        pools[std::string(name->pool)].add(&v1::Items::add_offered, *name, number_of(offer.last_write_index), view);
        offers_[std::string(key)] = {.session = session, .number = offer.last_write_index};
        return true;
      });
  for (auto& [pool, messages] : pools) send_items(session, pool, messages, true);
}

void SessionItems::send_items(SessionId session, const std::string& name, ItemMessages& messages, bool whole) {
  for (v1::Items& items : messages.all()) {
    v1::SessionResponse out = registry_.response(session, 0);
    items.set_pool(name);
    items.set_whole(whole);
    items.set_more(whole && &items != &messages.all().back());
    *out.mutable_items() = std::move(items);
    registry_.push(session, std::move(out));
  }
}

// ---- Incremental updates ----

void SessionItems::on_event(const keyspace::Version& event) {
  const ByteView key = event.key->bytes();
  if (!has_prefix(key, kOwnershipKeyPrefix)) {
    if (event.is_tombstone() || event.version == 1 || ownerships_.empty()) return;
    std::string owner_key = concat({kOwnershipKeyPrefix, key});
    if (ownerships_.contains(owner_key)) keys_with_new_values_.push_back(std::move(owner_key));
    return;
  }
  const bool owner_is_attached = event.lease() != 0 && registry_.is_attached(session_of(LeaseId(event.lease())));
  if (owner_is_attached || ownerships_.contains(key)) changed_keys_.push_back(event.key);
}

void SessionItems::on_record(ByteView key) {
  if (has_prefix(key, kOfferRecordPrefix)) changed_offers_.emplace_back(key);
}

void SessionItems::finish_entry() {
  if (changed_keys_.empty() && keys_with_new_values_.empty() && changed_offers_.empty()) return;
  PendingUpdates updates;
  for (const keyspace::Key* const key : std::exchange(changed_keys_, {})) check_ownership(*key, updates);
  for (const std::string& key : std::exchange(keys_with_new_values_, {})) report_new_value(key, updates);
  for (const std::string& key : std::exchange(changed_offers_, {})) check_offer(key, updates);
  for (auto& [to, messages] : updates) send_items(to.first, to.second, messages, false);
}

// Compares an ownership key with its tracked state, and reports any loss, grant or recall.
void SessionItems::check_ownership(const keyspace::Key& changed, PendingUpdates& updates) {
  const keyspace::View& view = backend_.view();
  const ByteView key = changed.bytes();
  const std::optional<keyspace::KeyValue> now = keyspace::live_value_of(changed);
  const PoolItemName name = parse_ownership_key(key);
  const std::string pool(name.pool);
  const auto known = ownerships_.find(key);
  if (known != ownerships_.end() && (!now || now->create.value() != known->second.token)) {
    REACHED(session_item_lost);
    const SessionId session = known->second.session;
    set_item(*updates[{session, pool}].last().add_lost(), name.item, known->second.token);
    forget(session, key);
  }
  if (!now) return;
  const SessionId session = session_of(now->lease);
  if (!registry_.is_attached(session)) return;
  const auto owner = keys_by_session_.find(session);
  if (owner == keys_by_session_.end()) {
    // The session has had no full list from this server, because its Serve was cancelled or ran on another server.
    REACHED(session_item_unexpected);
    list(session);
    return;
  }
  const auto [owned, is_new] = ownerships_.try_emplace(std::string(key));
  const int64_t token = now->create.value();
  const bool is_recalled = !owner_value_of(now->value).next.empty();
  if (is_new) {
    owner->second.insert(owned->first);
    updates[{session, pool}].add(&v1::Items::add_yours, name, token, view);
  }
  if (is_recalled && !owned->second.is_recalled)
    set_item(*updates[{session, pool}].last().add_wanted(), name.item, token);
  owned->second = {.session = session, .token = token, .is_recalled = is_recalled};
}

void SessionItems::check_offer(const std::string& key, PendingUpdates& updates) {
  const keyspace::Record* const record = backend_.view().system_record(key);
  const PoolItemName name = parse_part_record_key(kOfferRecordPrefix, key).value_or(PoolItemName());
  const std::string pool(name.pool);
  if (const auto known = offers_.find(key); known != offers_.end()) {
    if (record != nullptr && record->last_write_index == known->second.number) return;
    v1::OwnedItem& withdrawn = *updates[{known->second.session, pool}].last().add_withdrawn();
    set_item(withdrawn, name.item, number_of(known->second.number));
    // The entry that ends a failed offer also writes the item's error. A worker that is drained must stay ready.
    const keyspace::Record* const error = backend_.view().system_record(item_error_key(pool, name.item));
    withdrawn.set_failed(error != nullptr && error->last_write_index == backend_.view().index());
    offers_.erase(known);
  }
  if (record == nullptr) return;
  const SessionId session = session_of(record->lease);
  if (!keys_by_session_.contains(session)) return list(session);
  offers_[key] = {.session = session, .number = record->last_write_index};
  updates[{session, pool}].add(&v1::Items::add_offered, name, number_of(record->last_write_index), backend_.view());
}

void SessionItems::report_new_value(const std::string& key, PendingUpdates& updates) {
  const auto owned = ownerships_.find(key);
  if (owned == ownerships_.end()) return;
  const PoolItemName name = parse_ownership_key(key);
  updates[{owned->second.session, std::string(name.pool)}].add(&v1::Items::add_changed, name, owned->second.token,
                                                               backend_.view());
}

void SessionItems::on_too_many_events() {
  sessions_to_check_ = registry_.all_sessions();
}

}  // namespace conclave::coordination
