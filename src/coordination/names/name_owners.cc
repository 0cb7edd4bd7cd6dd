#include "coordination/names/name_owners.h"

#include <algorithm>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "base/key_strings.h"
#include "base/to_text.h"
#include "coordination/claims/holders.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/recipe.h"
#include "coordination/common/timer_record.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "keyspace/tables/closed_queues.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::coordination {
namespace {

// Limits a search for a plain key that must end within the turn.
constexpr size_t kPlainKeySearchStepsMax = 64;
constexpr size_t kPlainKeySearchKeysPerStep = 16;

std::string closed_record_key(ByteView queue) {
  return concat({keyspace::kClosedQueueRecordPrefix, queue});
}

// Returns QUEUE for QUEUE.dead, and nothing for a name whose keys can be no dead letters.
ByteView origin_of_dead_letters(const keyspace::View& view, ByteView name) {
  if (!name.ends_with(kDeadSide)) return {};
  name.remove_suffix(kDeadSide.size());
  return view.namespaces().owns_dead_letters(name) ? name : ByteView();
}

// Returns the names below which a queue owns the plain keys only because it is declared. A worker can declare
// QUEUE.dead as a queue of its own, and then either of the two keeps the dead letters.
std::vector<std::string> places_only_of(const keyspace::View& view, ByteView queue) {
  std::vector<std::string> names;
  const ByteView origin = origin_of_dead_letters(view, queue);
  if (origin.empty() || !is_queue(view, origin)) names.emplace_back(queue);
  std::string dead = dead_letter_queue_name(queue);
  if (view.namespaces().owns_dead_letters(queue) && !is_queue(view, dead) && !is_pool(view, dead))
    names.push_back(std::move(dead));
  return names;
}

void require_same_declaration(const keyspace::View& view, const std::string& key, CommandBuilder& command) {
  const std::optional<keyspace::KeyValue> declared = view.get(key);
  command.if_create_revision(key, declared ? declared->create : Revision());
}

// The other guards come first, so that a command that was planned on an old state is planned again and not refused.
void require_no_plain_keys(const keyspace::View& view, ByteView queue, CommandBuilder& command) {
  if (const ByteView origin = origin_of_dead_letters(view, queue); !origin.empty())
    require_same_declaration(view, queue_key(origin), command);
  require_same_declaration(view, queue_key(dead_letter_queue_name(queue)), command);
  for (const std::string& name : places_only_of(view, queue)) command.if_no_plain_child(claim_prefix(name));
}

// Returns a key below the name, for a message. It gives up after a few steps.
std::optional<std::string> some_plain_key(const keyspace::View& view, ByteView name, bool& is_known) {
  const std::string prefix = item_key(name, {});
  std::optional<std::string> found;
  std::optional<std::string> from = prefix;
  for (size_t step = 0; from && !found && step < kPlainKeySearchStepsMax; ++step) {
    from = scan_direct_children(view, prefix, *from, kPlainKeySearchKeysPerStep,
                                [&](ByteView child, const keyspace::KeyValue& key) {
                                  if (!child.empty() && !key.lease.is_set()) found.emplace(key.key);
                                  return !found;
                                });
  }
  is_known = found || !from;
  return found;
}

DetailedRefusal refusal_for_owner(const keyspace::View& view, std::string_view reason, ByteView place,
                                  const std::string& owner, std::string_view cure) {
  bool is_known = false;
  const std::optional<std::string> key = some_plain_key(view, place, is_known);
  return {reason, fmt::format("the keys below '{}/'{} are {}: {}", to_short_text(place),
                              key ? fmt::format(", such as '{}',", to_short_text(*key)) : "", owner, cure)};
}

DetailedRefusal refusal_for_pool(const keyspace::View& view, ByteView pool, std::string_view cure) {
  return refusal_for_owner(view, reason::kIsAPool, pool,
                           fmt::format("the items of the pool '{}', and not tasks", to_short_text(pool)), cure);
}

}  // namespace

// ---- The keys without a lease ----

PlainKeysOwner owner_of_plain_keys(const keyspace::View& view, ByteView name) {
  if (is_queue(view, name)) return PlainKeysOwner::kQueue;
  if (is_pool(view, name)) return PlainKeysOwner::kPool;
  const ByteView origin = origin_of_dead_letters(view, name);
  return !origin.empty() && is_queue(view, origin) ? PlainKeysOwner::kDeadLetters : PlainKeysOwner::kNobody;
}

bool is_open(const keyspace::View& view, ByteView queue) {
  return view.closed_queues().owner_below(queue).empty();
}

// Once the floor is 13, this and the branches on it go.
bool may_close_queues(const keyspace::View& view) {
  return feature_level_of(view) >= kNameOwnersFeatureLevel;
}

std::optional<DetailedRefusal> refusal_of_queue(const keyspace::View& view, ByteView queue) {
  if (is_queue(view, queue)) return std::nullopt;
  if (is_pool(view, queue)) return refusal_for_pool(view, queue, "give the queue another name");
  const std::string dead = dead_letter_queue_name(queue);
  if (!may_close_queues(view) || !view.namespaces().owns_dead_letters(queue) || !is_pool(view, dead))
    return std::nullopt;
  return refusal_for_pool(view, dead, "the queue would need them for its dead tasks, so give it another name");
}

std::optional<DetailedRefusal> refusal_of_pool(const keyspace::View& view, ByteView pool) {
  const PlainKeysOwner owner = owner_of_plain_keys(view, pool);
  const bool are_dead = owner == PlainKeysOwner::kDeadLetters;
  if (owner != PlainKeysOwner::kQueue && !(are_dead && may_close_queues(view))) return std::nullopt;
  return refusal_for_owner(view, reason::kIsAQueue, pool,
                           fmt::format("the {}tasks of the queue '{}', and not items", are_dead ? "dead " : "",
                                       to_short_text(are_dead ? origin_of_dead_letters(view, pool) : pool)),
                           "give the pool another name");
}

std::optional<DetailedRefusal> refusal_of_tasks(const keyspace::View& view, ByteView queue) {
  const PlainKeysOwner owner = owner_of_plain_keys(view, queue);
  if (owner == PlainKeysOwner::kPool) return refusal_for_pool(view, queue, "use `conclave pool` for them");
  if (owner != PlainKeysOwner::kNobody) return std::nullopt;
  bool is_known = false;
  const std::optional<std::string> key = some_plain_key(view, queue, is_known);
  std::string message =
      key ? fmt::format(
                "there is no queue {0}, so '{1}' and the keys beside it are plain keys; if they are tasks, "
                "declare the queue with `conclave queue create {0} --open`",
                to_short_text(queue), to_short_text(*key))
          : fmt::format(
                "there is no queue {}: `conclave queue create`, the first enqueue or the first worker "
                "declares it",
                to_short_text(queue));
  return DetailedRefusal{reason::kNoQueue, std::move(message), keyspace::GrpcCode::kNotFound};
}

bool is_free_of_plain_keys(const keyspace::View& view, ByteView queue) {
  return !may_close_queues(view) || std::ranges::all_of(places_only_of(view, queue), [&](const std::string& name) {
    bool is_known = false;
    return !some_plain_key(view, name, is_known) && is_known;
  });
}

void add_new_queue(const keyspace::View& view, ByteView queue, ByteView settings, bool is_to_be_open,
                   CommandBuilder& command) {
  const std::string key = queue_key(queue);
  command.if_create_revision(key, Revision()).if_create_revision(pool_key(queue), Revision()).put(key, settings, {});
  if (!may_close_queues(view)) {
    // A server that has not seen the level rise must not declare an open queue after that.
    command.if_record_written_at(keyspace::kFeatureLevelRecordKey, written_at(view, keyspace::kFeatureLevelRecordKey));
    return;
  }
  require_same_declaration(view, pool_key(dead_letter_queue_name(queue)), command);
  if (is_to_be_open) return;
  require_no_plain_keys(view, queue, command);
  add_openness(view, queue, false, command);
}

void add_openness(const keyspace::View& view, ByteView queue, bool is_to_be_open, CommandBuilder& command) {
  const std::string key = closed_record_key(queue);
  if (!may_close_queues(view)) return;
  if (is_to_be_open) {
    command.erase_record(key);
    return;
  }
  const bool has_dead = view.namespaces().owns_dead_letters(queue) && !is_pool(view, dead_letter_queue_name(queue));
  command.put_record(key, has_dead ? keyspace::kClosedWithDeadLetters : keyspace::kClosedWithoutDeadLetters, {});
}

void add_queue_deletion(const keyspace::View& view, ByteView queue, CommandBuilder& command) {
  const std::string key = queue_key(queue);
  const std::optional<keyspace::KeyValue> found = view.get(key);
  // Whatever opens or closes the queue rewrites this key.
  command.if_mod_revision(key, found ? found->mod : Revision()).erase(key);
  if (view.system_record(closed_record_key(queue)) == nullptr) return;
  require_no_plain_keys(view, queue, command);
  command.erase_record(closed_record_key(queue));
}

void require_tasks(const keyspace::View& view, ByteView queue, CommandBuilder& command) {
  const bool are_dead = owner_of_plain_keys(view, queue) == PlainKeysOwner::kDeadLetters;
  require_same_declaration(view, queue_key(are_dead ? origin_of_dead_letters(view, queue) : queue), command);
  if (are_dead) command.if_create_revision(pool_key(queue), Revision());
}

void require_no_queue(const keyspace::View& view, ByteView pool, CommandBuilder& command) {
  command.if_create_revision(queue_key(pool), Revision());
  if (const ByteView origin = origin_of_dead_letters(view, pool); !origin.empty())
    require_same_declaration(view, queue_key(origin), command);
}

// ---- The keys with a lease ----

std::optional<DetailedRefusal> refusal_of_claim(const keyspace::View& view, ByteView name) {
  const std::optional<keyspace::KeyValue> oldest = owner_of(view, name);
  if (!oldest || !is_group_member(view, *oldest)) return std::nullopt;
  return DetailedRefusal{reason::kNameTaken,
                         fmt::format("the name is in use as a group's, and a claim would wait for its members, such as "
                                     "'{}': choose another, such as {}/leader",
                                     to_short_text(oldest->key), to_short_text(name))};
}

// Waiters would mistake the members for holders.
std::optional<DetailedRefusal> refusal_of_member(const keyspace::View& view, ByteView group) {
  const std::optional<keyspace::KeyValue> oldest = owner_of(view, group);
  const bool is_claim =
      oldest && (is_on_original_lease(*oldest) || view.system_record(claim_record_key(oldest->key)) != nullptr ||
                 view.system_record(lock_delay_timer_key(oldest->lease)) != nullptr);
  if (!is_claim) return std::nullopt;
  return DetailedRefusal{reason::kNameTaken,
                         fmt::format("the group's name is in use as a lock's or an election's, which has the claim "
                                     "'{}': choose another, such as {}/members",
                                     to_short_text(oldest->key), to_short_text(group))};
}

// Requiring that nobody has joined since would make a thousand members that start together wait for each other.
void require_no_claim(const keyspace::View& view, ByteView group, CommandBuilder& command) {
  if (const std::optional<keyspace::KeyValue> oldest = owner_of(view, group)) {
    command.if_create_revision(oldest->key, oldest->create);
  } else {
    command.if_no_claim_created_after(claim_prefix(group), Revision());
  }
}

// ---- One key ----

std::optional<DetailedRefusal> refusal_to_overwrite(const std::optional<keyspace::KeyValue>& key, bool with_lease) {
  if (!key || key->lease.is_set() == with_lease) return std::nullopt;
  return DetailedRefusal{
      reason::kNameTaken,
      fmt::format("the key '{}' exists {}, and would be overwritten: choose another name", to_short_text(key->key),
                  with_lease ? "without a lease, so it is data, a task or an item"
                             : "with a lease, so it is a group's member or a lock's claim")};
}

}  // namespace conclave::coordination
