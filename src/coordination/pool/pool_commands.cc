#include "coordination/pool/pool_commands.h"

#include "coordination/common/command_builder.h"
#include "coordination/names/name_owners.h"
#include "coordination/pool/pool_upkeep.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {

std::string encode_create_pool(const keyspace::View& view, ByteView pool, const v1::PoolSettings& settings,
                               CommandBuilder command) {
  const std::string key = pool_key(pool);
  require_no_queue(view, pool, command.if_create_revision(key, Revision()));
  return command.put(key, encode(settings), {}).build();
}

std::string encode_update_pool(const keyspace::View& view, ByteView pool, const v1::PoolSettings& settings,
                               CommandBuilder command) {
  const std::string key = pool_key(pool);
  const std::optional<keyspace::KeyValue> found = view.get(key);
  // Writing the sequencer's record fails a grant that was decided under the old settings.
  return command.if_mod_revision(key, found ? found->mod : Revision())
      .put(key, encode(settings), {})
      .put_record(pool_sequencer_key(pool), "\1", {})
      .build();
}

std::string encode_item_release(const keyspace::View& view, ByteView pool, ByteView item, ByteView to) {
  const std::string key = pool_key(pool);
  const std::optional<keyspace::KeyValue> found = view.get(key);
  const ReleaseRecord release{.item = std::string(item), .to = std::string(to)};
  return CommandBuilder()
      .if_create_revision(key, found ? found->create : Revision())
      .put_record(pool_sequencer_key(pool), encode(release), {})
      .build();
}

std::string encode_delete_pool(const keyspace::View& view, ByteView pool) {
  const std::string key = pool_key(pool);
  const std::optional<keyspace::KeyValue> found = view.get(key);
  v1::PoolSettings settings = pool_settings(view, pool).value_or(v1::PoolSettings());
  settings.set_ends(true);
  return CommandBuilder()
      .if_create_revision(key, found ? found->create : Revision())
      .put(key, encode(settings), {})
      .build();
}

std::optional<OwnedItem> owner_of_item(const keyspace::View& view, ByteView pool, ByteView item) {
  std::string key = ownership_key(pool, item);
  const std::optional<keyspace::KeyValue> owned = view.get(key);
  if (!owned) return std::nullopt;
  const OwnerValue value = owner_value_of(owned->value);
  return OwnedItem{.key = std::move(key),
                   .token = owned->create,
                   .lease = owned->lease,
                   .worker = std::string(value.worker),
                   .next = std::string(value.next)};
}

std::string encode_move(const keyspace::View& view, ByteView pool, ByteView item, const OwnedItem& owner,
                        const Planner::Worker& to) {
  const std::string key = worker_record_key(pool, to.name);
  const keyspace::Record& worker = *view.system_record(key);
  // Rewriting the worker's record keeps two moves from counting on the same room.
  CommandBuilder command;
  command.if_record_written_at(key, worker.last_write_index).put_record(key, worker.value, worker.lease);
  if (to.prepares && owner.next.empty()) {
    add_offer(pool, item, owner.token, to, command);
  } else {
    command.if_create_revision(owner.key, owner.token).put(owner.key, encode_owner(owner.worker, to.name), owner.lease);
  }
  return command.build();
}

void add_offer(ByteView pool, ByteView item, Revision token, const Planner::Worker& to, CommandBuilder& command) {
  command.if_create_revision(ownership_key(pool, item), token)
      .put_record(offer_record_key(pool, item), encode(OfferRecord{.token = token, .worker = to.name}), to.lease);
}

std::optional<std::string> encode_drain(const keyspace::View& view, ByteView pool, ByteView worker, bool undo,
                                        bool has_kept_items) {
  const std::string key = worker_record_key(pool, worker);
  const keyspace::Record* const found = view.system_record(key);
  CommandBuilder command;
  command.if_record_written_at(key, written_at(view, key));
  if (WorkerRecord record; found != nullptr && decode(found->value, record)) {
    record.is_drained = !undo;
    command.put_record(key, encode(record), found->lease);
  } else if (!is_drain_remembered(view, {pool, worker}) && !has_kept_items) {
    return std::nullopt;
  }
  // A pool that is being deleted erases its records, and must not gain one behind that.
  const std::optional<keyspace::KeyValue> settings = view.get(pool_key(pool));
  const bool may_remember = settings && !pool_settings(view, pool)->ends();
  if (may_remember) command.if_mod_revision(pool_key(pool), settings->mod);
  add_drain_mark(view, {pool, worker}, !undo && may_remember, command);
  return command.build();
}

}  // namespace conclave::coordination
