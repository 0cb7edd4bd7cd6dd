// Parses JSON into a comparable tree, with sorted names and numbers kept as text. It is independent of the server's
// JSON code, which is under test.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace conclave::differential {

struct Json {
  enum class Kind : uint8_t { kWord, kText, kList, kObject };
  Kind kind = Kind::kObject;
  std::string text;  // an unescaped string, or the literal text of any other scalar
  std::vector<Json> list;
  std::map<std::string, Json> members;

  [[nodiscard]] static Json of_text(std::string text) { return {.kind = Kind::kText, .text = std::move(text)}; }
  [[nodiscard]] const Json* find(const std::string& name) const;
  [[nodiscard]] Json* find(const std::string& name);
  // Returns zero for a missing field, because zero values are omitted.
  [[nodiscard]] int64_t number(const std::string& name) const;
  [[nodiscard]] std::string text_of(const std::string& name) const;
  [[nodiscard]] bool is_true(const std::string& name) const { return text_of(name) == "true"; }
};

// Returns nullopt unless the input is exactly one value without duplicate names.
[[nodiscard]] std::optional<Json> parse_json(std::string_view bytes);

// Formats the tree with one scalar per line.
[[nodiscard]] std::string to_text(const Json& json);

}  // namespace conclave::differential
