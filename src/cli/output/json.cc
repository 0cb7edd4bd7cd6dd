#include "cli/output/json.h"

#include <cstdio>

#include <google/protobuf/util/json_util.h>

#include "base/base64.h"
#include "base/bytes.h"

namespace conclave::cli {

Json json_hex(uint64_t id) {
  return fmt::format("{:x}", id);
}

Json::Member json_bytes(const std::string& name, std::string_view bytes) {
  if (is_utf8(bytes)) return {name, bytes};
  return {name + "_base64", to_base64(bytes)};
}

void print_json(const Json& json) {
  const std::string line = json.text() + '\n';
  (void)std::fwrite(line.data(), 1, line.size(), stdout);
}

std::string json_message(const google::protobuf::Message& message) {
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string json;
  (void)google::protobuf::util::MessageToJsonString(message, &json, options);
  return json;
}

}  // namespace conclave::cli
