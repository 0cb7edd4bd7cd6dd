// The limits on the number of pools, queues and schedules, which each namespace has for itself.
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/key_layout.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

inline constexpr size_t kPoolsOrQueuesMax = 1000;
inline constexpr size_t kSchedulesDefaultMax = 10'000;

// `kind` is kPools, kQueues or kSchedules in all of these.
[[nodiscard]] constexpr std::string_view declaration_prefix_of(keyspace::Limit kind) {
  if (kind == keyspace::Limit::kSchedules) return kScheduleKeyPrefix;
  return kind == keyspace::Limit::kPools ? kPoolKeyPrefix : kQueueKeyPrefix;
}
[[nodiscard]] constexpr int64_t declarations_in(const keyspace::Usage& usage, keyspace::Limit kind) {
  if (kind == keyspace::Limit::kSchedules) return usage.schedules;
  return kind == keyspace::Limit::kPools ? usage.pools : usage.queues;
}
[[nodiscard]] constexpr size_t default_limit_of(keyspace::Limit kind) {
  return kind == keyspace::Limit::kSchedules ? kSchedulesDefaultMax : kPoolsOrQueuesMax;
}

// Returns how many more of them "default" may have.
[[nodiscard]] inline int64_t room_in_default(const keyspace::View& view, keyspace::Limit kind) {
  const std::string_view begin = declaration_prefix_of(kind);
  std::string end(begin);
  ++end.back();
  const int64_t in_default =
      view.count(keyspace::KeyRange::of(begin, end)) - declarations_in(view.namespaces().total(), kind);
  return static_cast<int64_t>(default_limit_of(kind)) - in_default;
}

// The same for the namespace of `name`.
[[nodiscard]] inline int64_t room_for(const keyspace::View& view, keyspace::Limit kind, ByteView name) {
  const keyspace::Namespace* const space = view.namespaces().of_name(name);
  if (space == nullptr) return room_in_default(view, kind);
  const uint64_t limit = space->limit(kind);
  return static_cast<int64_t>(limit == 0 ? default_limit_of(kind) : limit) - declarations_in(space->usage, kind);
}

}  // namespace conclave::coordination
