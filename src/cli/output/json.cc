#include "cli/output/json.h"

#include <google/protobuf/util/json_util.h>

#include "base/base64.h"
#include "base/bytes.h"

namespace conclave::cli {

std::string json_string(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') {
      out += '\\';
      out += c;
    } else if (static_cast<unsigned char>(c) < 0x20) {
      out += fmt::format("\\u{:04x}", static_cast<unsigned>(c));
    } else {
      out += c;
    }
  }
  return out + '"';
}

void JsonBuilder::bytes_field(std::string_view name, std::string_view bytes) {
  if (is_utf8(bytes)) {
    field(name, json_string(bytes));
  } else {
    field(fmt::format("{}_base64", name), json_string(to_base64(bytes)));
  }
}

std::string json_message(const google::protobuf::Message& message) {
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string json;
  (void)google::protobuf::util::MessageToJsonString(message, &json, options);
  return json;
}

}  // namespace conclave::cli
