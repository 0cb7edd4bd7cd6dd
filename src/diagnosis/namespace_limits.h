// The limits of a namespace, as the command line names and shows them.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "base/error.h"
#include "conclave/v1/namespaces.pb.h"

namespace conclave::diagnosis {

struct NamespaceLimit {
  enum class Unit : uint8_t { kCount, kBytes, kBytesPerSecond };
  const char* flag;   // without the dashes
  const char* field;  // of NamespaceLimits
  Unit unit;
  bool is_per_server;
  const char* text;
  uint64_t (*used_by)(const v1::NamespaceDescription& space);

  // Zero means none.
  [[nodiscard]] uint64_t of(const v1::NamespaceLimits& limits) const;
  void set(v1::NamespaceLimits& limits, uint64_t value) const;
  // Also accepts "none" and "off".
  [[nodiscard]] Result<uint64_t> parse(std::string_view typed) const;
  [[nodiscard]] std::string describe(uint64_t amount) const;
};

[[nodiscard]] std::span<const NamespaceLimit> namespace_limits();
// Returns null if no limit has that field.
[[nodiscard]] const NamespaceLimit* limit_with_field(std::string_view field);

}  // namespace conclave::diagnosis
