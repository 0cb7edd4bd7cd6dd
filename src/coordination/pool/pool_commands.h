// Builds the commands with which operators manage pools. Each is guarded by the state from which it was built.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/types.h"
#include "conclave/v1/pool.pb.h"
#include "coordination/common/command_builder.h"
#include "coordination/pool/planner.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// The command fails if the pool already exists.
[[nodiscard]] std::string encode_create_pool(const keyspace::View& view, ByteView pool,
                                             const v1::PoolSettings& settings, CommandBuilder command = {});
// The pool must exist.
[[nodiscard]] std::string encode_update_pool(const keyspace::View& view, ByteView pool,
                                             const v1::PoolSettings& settings, CommandBuilder command = {});
// Starts deleting an existing pool. The pool disappears once all its items have been released.
[[nodiscard]] std::string encode_delete_pool(const keyspace::View& view, ByteView pool);

// A copy of an item's ownership key.
struct OwnedItem {
  std::string key;
  Revision token;
  LeaseId lease;
  std::string worker;
  std::string next;
};
[[nodiscard]] std::optional<OwnedItem> owner_of_item(const keyspace::View& view, ByteView pool, ByteView item);
// Builds a command that recalls the item from its owner so that the worker `to` gets it, which must exist.
[[nodiscard]] std::string encode_move(const keyspace::View& view, ByteView pool, ByteView item, const OwnedItem& owner,
                                      const Planner::Worker& to);
void add_offer(ByteView pool, ByteView item, Revision token, const Planner::Worker& to, CommandBuilder& command);

// Releases the held-back item, preferably for the worker `to`, or all such items if `item` is empty. The pool must
// exist.
[[nodiscard]] std::string encode_item_release(const keyspace::View& view, ByteView pool, ByteView item, ByteView to);

// Returns nullopt if no worker of that name serves the pool, no drain of one is remembered, and no items wait for one.
[[nodiscard]] std::optional<std::string> encode_drain(const keyspace::View& view, ByteView pool, ByteView worker,
                                                      bool undo, bool has_kept_items = false);

}  // namespace conclave::coordination
