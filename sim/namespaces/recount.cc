#include "sim/namespaces/recount.h"

#include <algorithm>

#include <fmt/format.h>

namespace conclave::sim {
namespace {

// Looks for the prefix anywhere in the key, so that a kind of record that the server forgets to count is noticed. This
// works because the simulator's names are all different.
bool mentions_prefix(std::string key, const std::string& prefix) {
  std::ranges::replace(key, '\0', '/');
  return (key + '/').contains('/' + prefix);
}

keyspace::Usage recount(const keyspace::Keyspace& keyspace, const keyspace::Namespace& space) {
  keyspace::Usage usage;
  for (auto at = keyspace.store().tree().lower_bound(""); !at.is_end(); keyspace::KeyTree::advance(at)) {
    const keyspace::Key& entry = *keyspace::KeyTree::key_at(at);
    const std::string key(entry.bytes());
    const bool belongs =
        key.starts_with("/.conclave/") ? mentions_prefix(key, space.prefix) : key.starts_with(space.prefix);
    if (belongs && !entry.head->is_tombstone()) usage.add(keyspace::Usage::of_key(key, entry.head->value().size()));
  }
  for (const auto& [key, record] : keyspace.tables().records()) {
    // The timer of a lock delay is named after a lease, and belongs to no namespace.
    if (key.starts_with("namespace/") || key.starts_with("auth/") || key.starts_with("timer/lock/")) continue;
    if (key.starts_with(keyspace::owner_record_prefix(space.id)) || mentions_prefix(key, space.prefix))
      usage.add(keyspace::Usage::of_record(key, record.value.size()));
  }
  return usage;
}

std::string usage_text(const keyspace::Usage& usage) {
  return fmt::format("{} bytes, {} keys, {} sessions, {} leases, {} pools and {} queues", usage.stored_bytes,
                     usage.keys, usage.sessions, usage.leases, usage.pools, usage.queues);
}

}  // namespace

std::string compare_usage_with_recount(const keyspace::Keyspace& keyspace) {
  keyspace::Usage total;
  for (const auto& [name, space] : keyspace.namespaces().all()) {
    const keyspace::Usage counted = recount(keyspace, space);
    if (counted != space.usage)
      return fmt::format("namespace {} has {}, but a recount finds {}", name, usage_text(space.usage),
                         usage_text(counted));
    total.add(counted);
  }
  if (total == keyspace.namespaces().total()) return {};
  return fmt::format("all namespaces have {}, but a recount finds {}", usage_text(keyspace.namespaces().total()),
                     usage_text(total));
}

}  // namespace conclave::sim
