#include "sim/namespaces/recount.h"

#include <algorithm>
#include <vector>

#include <fmt/format.h>

namespace conclave::sim {
namespace {

// Looks for the prefixes anywhere in the key, so that a kind of record that the server forgets to count is noticed.
// This works because the simulator's names are all different.
bool mentions_any(std::string key, const std::vector<std::string>& prefixes) {
  std::ranges::replace(key, '\0', '/');
  key += '/';
  for (size_t slash = key.find('/'); slash != std::string::npos; slash = key.find('/', slash + 1)) {
    const std::string_view rest = std::string_view(key).substr(slash + 1);
    if (std::ranges::any_of(prefixes, [rest](const std::string& prefix) { return rest.starts_with(prefix); }))
      return true;
  }
  return false;
}

// No namespace of the simulator overlaps the side prefixes of another.
std::vector<std::string> prefixes_of(const keyspace::Namespace& space) {
  if (!space.prefix.ends_with('/')) return {space.prefix};
  const std::string name = space.prefix.substr(0, space.prefix.size() - 1);
  return {space.prefix, name + ".dead/", name + ".once/", name + ".workers/"};
}

keyspace::Usage recount(const keyspace::Keyspace& keyspace, const keyspace::Namespace& space) {
  const std::vector<std::string> prefixes = prefixes_of(space);
  keyspace::Usage usage;
  for (auto at = keyspace.store().tree().lower_bound(""); !at.is_end(); keyspace::KeyTree::advance(at)) {
    const keyspace::Key& entry = *keyspace::KeyTree::key_at(at);
    if (entry.head->is_tombstone()) continue;
    const std::string key(entry.bytes());
    const auto begins_key = [&key](const std::string& prefix) { return key.starts_with(prefix); };
    const bool belongs =
        key.starts_with("/.conclave/") ? mentions_any(key, prefixes) : std::ranges::any_of(prefixes, begins_key);
    if (belongs) usage.add(keyspace::Usage::of_key(key, entry.head->value().size()));
  }
  for (const auto& [key, record] : keyspace.tables().records()) {
    // The timer of a lock delay is named after a lease, and belongs to no namespace.
    if (key.starts_with("namespace/") || key.starts_with("auth/") || key.starts_with("timer/lock/")) continue;
    // The record of a break lasts for one TTL, and no release has counted it.
    if (key.starts_with("expire/")) continue;
    if (key.starts_with(keyspace::owner_record_prefix(space.id)) || mentions_any(key, prefixes))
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
