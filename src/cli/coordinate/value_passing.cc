#include "cli/coordinate/value_passing.h"

#include <map>
#include <utility>

#include <fmt/format.h>

namespace conclave::cli {
namespace {

constexpr char kValueVariable[] = "CONCLAVE_VALUE";
constexpr char kFileVariable[] = "CONCLAVE_VALUE_FILE";
// Linux limits a variable to 32 pages, including its name, the equals sign and a NUL byte. This assumes the smallest
// pages, so that all workers agree on what fits.
constexpr size_t kVariableValueBytesMax = size_t{32} * 4096 - sizeof(kValueVariable) - 1;

}  // namespace

void add_value_flag(const Command& verb, ValueChannel& channel) {
  verb.add_parsed("--value", "TEXT",
                  "how the command gets the value: in CONCLAVE_VALUE, on standard input, in the file that "
                  "CONCLAVE_VALUE_FILE names, or not at all (default env)",
                  [&channel](const std::string& word) {
                    static const std::map<std::string, ValueChannel> kChannels = {
                        {"env", ValueChannel::kEnvironment},
                        {"stdin", ValueChannel::kStandardInput},
                        {"file", ValueChannel::kFile},
                        {"none", ValueChannel::kNone}};
                    channel = kChannels.at(word);
                  });
  verb.allow_only("--value", {"env", "stdin", "file", "none"});
}

std::expected<void, std::string> pass_value(ValueChannel channel, std::string value, Invocation& invocation) {
  // A worker that runs under another worker must not pass on the outer value.
  invocation.environment.emplace_back(kValueVariable);
  invocation.environment.emplace_back(kFileVariable);
  if (channel == ValueChannel::kStandardInput) {
    invocation.input = InputFile{.content = std::move(value)};
  } else if (channel == ValueChannel::kFile) {
    invocation.input = InputFile{.content = std::move(value), .variable = kFileVariable};
  } else if (channel == ValueChannel::kEnvironment) {
    if (value.contains('\0') || value.size() > kVariableValueBytesMax) {
      return std::unexpected(fmt::format(
          "its value {} and does not fit into {}; use --value stdin or --value file",
          value.contains('\0') ? "has a NUL byte" : fmt::format("has {} bytes", value.size()), kValueVariable));
    }
    invocation.environment.push_back(fmt::format("{}={}", kValueVariable, value));
  }
  return {};
}

}  // namespace conclave::cli
