// Writes the JSON output of commands. 64-bit integers are written as strings, because many parsers would round them.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include <fmt/format.h>
#include <google/protobuf/message.h>

namespace conclave::cli {

// Returns `text`, which must be UTF-8, as a JSON string.
[[nodiscard]] std::string json_string(std::string_view text);
// Formats a message as the servers' JSON API does.
[[nodiscard]] std::string json_message(const google::protobuf::Message& message);

template <class T>
[[nodiscard]] std::string json_number(const T& value) {
  return fmt::format("\"{}\"", value);
}

// Joins the elements of an array or object.
class JsonBuilder {
 public:
  void add(const std::string& element) {
    if (!text_.empty()) text_ += ',';
    text_ += element;
  }
  void field(std::string_view name, const std::string& value) { add(fmt::format("{}:{}", json_string(name), value)); }
  // Adds the bytes as field NAME if they are UTF-8, and otherwise in base64 as NAME_base64.
  void bytes_field(std::string_view name, std::string_view bytes);
  [[nodiscard]] std::string array() const { return '[' + text_ + ']'; }
  [[nodiscard]] std::string object() const { return '{' + text_ + '}'; }

 private:
  std::string text_;
};

}  // namespace conclave::cli
