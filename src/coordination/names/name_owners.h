// Decides which primitive may use a name. A name has two *places*: its direct children with a lease, and those
// without. Each place has one owner, no primitive takes another's place, and no key changes from one place to the
// other.
//
//   place            owner                 while                                takes it from plain keys
//   without a lease  a closed queue        it is declared; also in NAME.dead/   no
//   without a lease  an open queue, a pool it is declared                       yes
//   with a lease     a lock or election    the oldest key is a claim            yes
//   with a lease     a group               the oldest key is a session's member yes
//
// The functions that return a refusal read a state that may be stale, and those that take a command add the guards
// that keep the answer true until it is applied. keyspace/commands/name_owner.h says what etcd's API may do in a place.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/refusal.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// ---- The keys without a lease ----

enum class PlainKeysOwner : uint8_t { kNobody, kQueue, kDeadLetters, kPool };
[[nodiscard]] PlainKeysOwner owner_of_plain_keys(const keyspace::View& view, ByteView name);
// Returns whether a plain put below the name is accepted. That is also so for a queue from before feature level 13,
// until somebody closes it.
[[nodiscard]] bool is_open(const keyspace::View& view, ByteView queue);
[[nodiscard]] bool may_close_queues(const keyspace::View& view);

// These two are about declaring the name, and refuse nothing if it is declared as that already.
[[nodiscard]] std::optional<DetailedRefusal> refusal_of_queue(const keyspace::View& view, ByteView queue);
[[nodiscard]] std::optional<DetailedRefusal> refusal_of_pool(const keyspace::View& view, ByteView pool);
// Refuses to treat the keys below the name as tasks, unless they are those of a queue or its dead letters.
[[nodiscard]] std::optional<DetailedRefusal> refusal_of_tasks(const keyspace::View& view, ByteView queue);
// Returns false if a new closed queue would be refused because of plain keys, or if that takes too long to rule out.
[[nodiscard]] bool is_free_of_plain_keys(const keyspace::View& view, ByteView queue);

// Declares a queue that does not exist. Unless it is to be open, the command fails with kPlainKeyBelowName if it would
// take a plain key.
void add_new_queue(const keyspace::View& view, ByteView queue, ByteView settings, bool is_to_be_open,
                   CommandBuilder& command);
// Opens or closes a queue, whose keys are all tasks.
void add_openness(const keyspace::View& view, ByteView queue, bool is_to_be_open, CommandBuilder& command);
// The command fails with kPlainKeyBelowName if a closed queue has tasks or dead letters left.
void add_queue_deletion(const keyspace::View& view, ByteView queue, CommandBuilder& command);
// Requires what refusal_of_tasks() has found.
void require_tasks(const keyspace::View& view, ByteView queue, CommandBuilder& command);
// Requires what refusal_of_pool() has found for a new pool.
void require_no_queue(const keyspace::View& view, ByteView pool, CommandBuilder& command);

// ---- The keys with a lease ----

// CommandBuilder::if_no_group() is the guard of this one.
[[nodiscard]] std::optional<DetailedRefusal> refusal_of_claim(const keyspace::View& view, ByteView name);
[[nodiscard]] std::optional<DetailedRefusal> refusal_of_member(const keyspace::View& view, ByteView group);
void require_no_claim(const keyspace::View& view, ByteView group, CommandBuilder& command);

// ---- One key ----

// Refuses to overwrite a key of the other place. The command's guard on the key's lease keeps that true.
[[nodiscard]] std::optional<DetailedRefusal> refusal_to_overwrite(const std::optional<keyspace::KeyValue>& key,
                                                                  bool with_lease);

}  // namespace conclave::coordination
