// ClusterName is how a client names the cluster that it wants to talk to (proto/conclave/v1/endpoint.proto).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace conclave {

inline constexpr std::string_view kClusterHeader = "conclave-cluster";

struct ClusterName {
  uint64_t id = 0;
  uint64_t generation = 0;  // zero stands for any generation

  // Parses ID or ID-GENERATION in hexadecimal. Blanks around it are ignored.
  [[nodiscard]] static std::optional<ClusterName> parse(std::string_view text);
  [[nodiscard]] std::string text() const;
  [[nodiscard]] bool matches(const ClusterName& other) const {
    return id == other.id && (generation == 0 || other.generation == 0 || generation == other.generation);
  }
  friend bool operator==(const ClusterName&, const ClusterName&) = default;
};

}  // namespace conclave
