// The conventions of the commands' JSON output.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include <fmt/format.h>
#include <google/protobuf/message.h>

#include "base/json.h"

namespace conclave::cli {

// Returns the integer as a string, because many parsers would round one of 64 bits.
template <class T>
[[nodiscard]] Json json_number(const T& value) {
  return fmt::format("{}", value);
}
// Returns an id as a string in hexadecimal.
[[nodiscard]] Json json_hex(uint64_t id);
// Returns the bytes as member NAME if they are UTF-8, and otherwise in base64 as NAME_base64.
[[nodiscard]] Json::Member json_bytes(const std::string& name, std::string_view bytes);

// Returns an array with `to_json(element)` for each element.
template <class Range, class ToJson>
[[nodiscard]] Json json_array(const Range& range, ToJson to_json) {
  Json array = Json::array();
  for (const auto& element : range) array.append(to_json(element));
  return array;
}
template <class Strings>
[[nodiscard]] Json json_array(const Strings& strings) {
  return json_array(strings, [](std::string_view text) { return text; });
}

// Formats a message as the servers' JSON API does.
[[nodiscard]] std::string json_message(const google::protobuf::Message& message);

// Prints one line. A failure to write shows in ferror(stdout).
void print_json(const Json& json);

}  // namespace conclave::cli
