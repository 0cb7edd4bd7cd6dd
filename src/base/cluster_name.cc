#include "base/cluster_name.h"

#include <charconv>

#include <fmt/format.h>

namespace conclave {
namespace {

constexpr std::string_view kBlanks = " \t\r\n";

std::optional<uint64_t> parse_hexadecimal(std::string_view text) {
  if (text.starts_with("0x")) text.remove_prefix(2);
  uint64_t number = 0;
  const auto [end, error] = std::from_chars(text.begin(), text.end(), number, 16);
  if (error != std::errc() || end != text.end()) return std::nullopt;
  return number;
}

}  // namespace

std::optional<ClusterName> ClusterName::parse(std::string_view text) {
  const size_t first = text.find_first_not_of(kBlanks);
  if (first == std::string_view::npos) return std::nullopt;
  text = text.substr(first, text.find_last_not_of(kBlanks) + 1 - first);
  const size_t dash = text.find('-');
  const std::optional<uint64_t> id = parse_hexadecimal(text.substr(0, dash));
  const std::optional<uint64_t> generation =
      dash == std::string_view::npos ? uint64_t{0} : parse_hexadecimal(text.substr(dash + 1));
  if (!id || *id == 0 || !generation) return std::nullopt;
  return ClusterName{.id = *id, .generation = *generation};
}

std::string ClusterName::text() const {
  return generation == 0 ? fmt::format("{:x}", id) : fmt::format("{:x}-{:x}", id, generation);
}

}  // namespace conclave
