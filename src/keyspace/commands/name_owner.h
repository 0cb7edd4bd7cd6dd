// Keeps etcd's puts and deletes away from the keys that a primitive owns, from feature level 13 on:
//
//   directly below     these keys                 etcd's API may not
//   a closed queue     those without a lease      put one, or delete a range that has one
//   any name           the claims of sessions     delete one (claim_order.h is about puts)
//   any name           the members of sessions    change the lease of one, or delete a range that has one
//
// This is decided here, because a server that lags would pass a range delete just before a grant, or a put just after
// a declaration. It is thereby frozen into the meaning of the log. So everything else about names is decided before a
// command is proposed, in coordination/names.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "keyspace/common/errors.h"
#include "keyspace/common/requests.h"
#include "keyspace/store/store.h"
#include "keyspace/tables/tables.h"

namespace conclave::keyspace {

// The views are valid until the command writes or ends.
struct NameConflict {
  ErrorId error = ErrorId::kNone;
  ByteView key;
  ByteView owner;  // the name of the queue, lock, election or group; the key begins with it
};

// If not, no put can have a conflict.
[[nodiscard]] inline bool may_refuse_puts(const Tables& tables) {
  return !tables.sessions().empty() || !tables.closed_queues().empty();
}
// `old` is the key's live version or null, and `txn` is the whole request.
[[nodiscard]] std::optional<NameConflict> conflict_of_put(const Tables& tables, const PutRequest& put,
                                                          const Version* old, const ParsedTxn& txn);

// The searches return false if `units` ran out. Call them again with the same arguments to continue.
class NameConflictSearch {
 public:
  NameConflictSearch(const Store& store, const Tables& tables) : store_(store), tables_(tables) {}

  [[nodiscard]] bool check_delete(const KeyRange& range, uint32_t& units, std::optional<NameConflict>& conflict);
  // Looks for a key without a lease directly below `prefix`, which ends with a slash.
  [[nodiscard]] bool find_plain_child(ByteView prefix, uint32_t& units, std::optional<NameConflict>& conflict);

 private:
  [[nodiscard]] KeyTree::Position resume_or_seek(ByteView begin);

  const Store& store_;
  const Tables& tables_;
  std::optional<std::string> resume_key_;
};

}  // namespace conclave::keyspace
