// A Listing is the result of a list command such as `conclave locks`, independent of the output format. It can be
// printed as tables, as JSON or as bare values.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/json.h"

namespace conclave::cli {

inline constexpr const char* kHiddenValue = "(hidden)";

struct Field {
  std::string name;  // the key in JSON; the table's heading is derived from it
  std::string text;
  Json json;
  std::optional<bool> is_lower_bound;  // set for an age; it becomes "age_at_least" in JSON
  bool is_in_table = true;
  bool changes_with_time = false;  // true for ages and remaining TTLs, which fingerprint() ignores
  std::string heading{};           // replaces the derived heading
};
using Row = std::vector<Field>;

[[nodiscard]] Field text_field(const std::string& name, std::string_view bytes);
[[nodiscard]] Field number_field(std::string name, int64_t number);
[[nodiscard]] Field bool_field(std::string name, bool value);
// Returns a field for a session or lease id, in hexadecimal as everywhere on the command line. Zero means none.
[[nodiscard]] Field id_field(std::string name, int64_t id);
// Returns a field for a duration. `name` must end with "_ms".
[[nodiscard]] Field duration_field(std::string name, std::optional<int64_t> milliseconds);
// Adds "age_ms" and "age_at_least" to the JSON. Older servers report no age, which arrives as zero.
[[nodiscard]] Field age_field(int64_t milliseconds, bool is_lower_bound);
// Returns a field for a value that access control may hide, which must not look like an empty one.
[[nodiscard]] Field value_field(const std::string& name, std::string_view bytes, bool is_hidden);
[[nodiscard]] Field only_in_json(Field field);

struct Section {
  std::string name;  // the key in JSON
  std::vector<Row> rows{};
  bool has_more = false;  // `rows` was truncated
  bool is_partial = false;  // access control may have left rows out
};

struct Listing {
  Row summary{};  // describes the object that the user named, if any
  std::vector<Section> sections{};
  // Lines for `-o value`. If unset, they are the first column of the first section.
  std::optional<std::vector<std::string>> values{};
  std::string notice{};             // tells the user why the listing is empty or incomplete
  bool is_missing_or_free = false;  // the named object does not exist, or has no holder, leader or members
  bool are_values_hidden = false;   // access control keeps `values` from the user
  std::vector<std::string> remarks{};  // further lines for people, after the notice
};

[[nodiscard]] std::string as_table(const Section& section);
[[nodiscard]] std::string as_tables(const Listing& listing);
[[nodiscard]] std::string as_json(const Listing& listing);
[[nodiscard]] std::string as_values(const Listing& listing);
// Returns a string with which --watch detects changes. It omits the fields that change merely because time passes.
[[nodiscard]] std::string fingerprint(Listing listing);

}  // namespace conclave::cli
