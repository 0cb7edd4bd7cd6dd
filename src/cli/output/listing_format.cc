#include "cli/output/listing_format.h"

#include <algorithm>
#include <cctype>
#include <utility>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/framework/failure.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "text/plural.h"
#include "text/quoting.h"
#include "text/short_duration.h"

namespace conclave::cli {
namespace {

std::string heading_of(std::string name) {
  if (name.ends_with("_ms")) name.resize(name.size() - 3);
  if (name.ends_with("_base64")) name.resize(name.size() - 7);
  for (char& letter : name) {
    letter = letter == '_' ? ' ' : static_cast<char>(std::toupper(static_cast<unsigned char>(letter)));
  }
  return name;
}

Json json_of_row(const Row& row) {
  Json object = Json::object({});
  for (const Field& field : row) {
    object.set({field.name, field.json});
    if (field.is_lower_bound) object.set({"age_at_least", *field.is_lower_bound});
  }
  return object;
}

}  // namespace

Field text_field(const std::string& name, std::string_view bytes) {
  auto [key, json] = json_bytes(name, bytes);
  return {.name = std::move(key),
          .text = is_utf8(bytes) ? std::string(bytes) : fmt::format("({})", format_count(bytes.size(), "byte")),
          .json = std::move(json)};
}

Field number_field(std::string name, int64_t number) {
  return {.name = std::move(name), .text = std::to_string(number), .json = json_number(number)};
}

Field bool_field(std::string name, bool value) {
  return {.name = std::move(name), .text = value ? "yes" : "no", .json = value};
}

Field id_field(std::string name, int64_t id) {
  if (id == 0) return {.name = std::move(name)};
  return text_field(name, fmt::format("{:x}", static_cast<uint64_t>(id)));
}

Field duration_field(std::string name, std::optional<int64_t> milliseconds) {
  return {.name = std::move(name),
          .text = milliseconds ? format_short_duration(*milliseconds) : "",
          .json = milliseconds ? json_number(*milliseconds) : Json(),
          .changes_with_time = true};
}

Field age_field(int64_t milliseconds, bool is_lower_bound) {
  Field age = duration_field("age_ms", milliseconds > 0 || is_lower_bound ? std::optional(milliseconds) : std::nullopt);
  if (is_lower_bound) age.text.insert(0, ">");
  age.is_lower_bound = is_lower_bound;
  return age;
}

Field value_field(const std::string& name, std::string_view bytes, bool is_hidden) {
  return is_hidden ? Field{.name = name, .text = kHiddenValue} : text_field(name, bytes);
}

Field only_in_json(Field field) {
  field.is_in_table = false;
  return field;
}

std::string as_table(const Section& section) {
  if (section.rows.empty()) return "";
  std::vector<std::string> headings;
  for (const Field& field : section.rows.front()) {
    if (field.is_in_table) headings.push_back(field.heading.empty() ? heading_of(field.name) : field.heading);
  }
  Table table(std::move(headings));
  for (const Row& row : section.rows) {
    std::vector<std::string> cells;
    for (const Field& field : row) {
      if (field.is_in_table) cells.push_back(field.text.empty() ? "-" : field.text);
    }
    table.add(std::move(cells));
  }
  return table.text();
}

std::string as_tables(const Listing& listing) {
  std::string text;
  if (!listing.is_missing_or_free && std::ranges::any_of(listing.summary, &Field::is_in_table)) {
    text = as_table({.rows = {listing.summary}});
  }
  for (const Section& section : listing.sections) {
    if (!section.rows.empty()) text += (text.empty() ? "" : "\n") + as_table(section);
  }
  return text;
}

std::string as_json(const Listing& listing) {
  Json document = json_of_row(listing.summary);
  for (const Section& section : listing.sections) document.set({section.name, json_array(section.rows, json_of_row)});
  document.set({"more", std::ranges::any_of(listing.sections, &Section::has_more)});
  if (std::ranges::any_of(listing.sections, &Section::is_partial)) document.set({"partial", true});
  return document.text() + '\n';
}

std::string as_values(const Listing& listing) {
  std::string text;
  if (listing.values) {
    for (const std::string& value : *listing.values) text += value + '\n';
  } else if (!listing.sections.empty()) {
    for (const Row& row : listing.sections.front().rows) text += escape_controls(row.front().text) + '\n';
  }
  return text;
}

std::string fingerprint(Listing listing) {
  const auto changes_with_time = [](const Field& field) { return field.changes_with_time; };
  std::erase_if(listing.summary, changes_with_time);
  for (Section& section : listing.sections) {
    for (Row& row : section.rows) std::erase_if(row, changes_with_time);
  }
  return as_json(listing);
}

}  // namespace conclave::cli
