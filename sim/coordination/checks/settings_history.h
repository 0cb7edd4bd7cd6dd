// The settings that a pool or queue had over time, read from the JSON in its declaration.
#pragma once

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/types.h"

namespace conclave::sim {

class SettingsHistory {
 public:
  // `json` is empty when the declaration is deleted.
  void add(LogIndex index, std::string json) { versions_.emplace_back(index, std::move(json)); }

  // Returns the current value of a field, or zero if it is not set. `true` is 1.
  [[nodiscard]] double get(std::string_view field) const {
    return value_in(versions_.back().second, field).value_or(0);
  }

  struct Range {
    double least = 0;
    double most = 0;
  };
  // Returns the values that a field has had since entry `since`. A server may have acted on any of them.
  [[nodiscard]] Range range(std::string_view field, LogIndex since, double if_unset = 0) const {
    std::optional<Range> range;
    for (auto at = versions_.rbegin(); at != versions_.rend(); ++at) {
      const double value = value_in(at->second, field).value_or(if_unset);
      range = {.least = std::min(value, range ? range->least : value),
               .most = std::max(value, range ? range->most : value)};
      if (at->first <= since) break;
    }
    return range.value_or(Range());
  }

 private:
  [[nodiscard]] static std::optional<double> value_in(const std::string& json, std::string_view field) {
    const std::string label = "\"" + std::string(field) + "\":";
    const size_t at = json.find(label);
    if (at == std::string::npos) return std::nullopt;
    const std::string value = json.substr(json.find_first_not_of(" \"", at + label.size()));
    return value.starts_with("true") ? 1 : std::strtod(value.c_str(), nullptr);
  }

  std::vector<std::pair<LogIndex, std::string>> versions_{{LogIndex(), ""}};
};

}  // namespace conclave::sim
