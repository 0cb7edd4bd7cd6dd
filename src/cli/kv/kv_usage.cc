// Implements `conclave kv usage`.
#include "cli/kv/kv_usage.h"

#include <memory>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "cli/calls/endpoints.h"
#include "cli/framework/commands.h"
#include "cli/output/json.h"
#include "cli/output/listing_format.h"
#include "cli/output/table.h"
#include "conclave/v1/keys.pb.h"
#include "text/sizes.h"

namespace conclave::cli {
namespace {

constexpr uint32_t kPrefixesInFinding = 3;

struct Arguments {
  ConnectionFlags common;
  std::string prefix;
  uint32_t limit = 20;
  bool json = false;
};

Outcome<v1::KeyUsage> read_usage(Endpoints& cluster, const std::string& prefix, uint32_t count) {
  v1::GetKeyUsage request;
  request.set_prefix(prefix);
  request.set_count(count);
  return cluster.read(rpc::keys::kUsage, request);
}

std::string name_of(const v1::PrefixUsage& part) {
  return text_field("prefix", part.prefix()).text;
}

void print_table(const v1::KeyUsage& usage) {
  Table table({"PREFIX", ">KEYS", ">STORED", ">SHARE"});
  const auto add = [&](const std::string& name, int64_t keys, int64_t bytes) {
    table.add({name, std::to_string(keys), describe_size(static_cast<uint64_t>(bytes)),
               fmt::format("{:.0f}%", 100 * static_cast<double>(bytes) / static_cast<double>(usage.bytes()))});
  };
  int64_t other_keys = usage.keys();
  int64_t other_bytes = usage.bytes();
  for (const v1::PrefixUsage& part : usage.largest()) {
    add(name_of(part), part.keys(), part.bytes());
    other_keys -= part.keys();
    other_bytes -= part.bytes();
  }
  if (other_bytes > 0) add("(others)", other_keys, other_bytes);
  add("(total)", usage.keys(), usage.bytes());
  fmt::print("{}", table.text());
  if (usage.result_bytes() + usage.stack_trace_bytes() == 0) return;
  fmt::print("\nThat includes {} of the results of tasks, and {} of their stack traces.\n",
             describe_size(static_cast<uint64_t>(usage.result_bytes())),
             describe_size(static_cast<uint64_t>(usage.stack_trace_bytes())));
}

Outcome<> run(const Arguments& arguments) {
  ASSIGN_OR_RETURN(Endpoints cluster, open_endpoints(arguments.common));
  ASSIGN_OR_RETURN(const v1::KeyUsage usage, read_usage(cluster, arguments.prefix, arguments.limit));
  if (arguments.json) {
    const Json largest = json_array(usage.largest(), [](const v1::PrefixUsage& part) {
      return Json::object({json_bytes("prefix", part.prefix()),
                           {"keys", json_number(part.keys())},
                           {"bytes", json_number(part.bytes())},
                           {"result_bytes", json_number(part.result_bytes())},
                           {"stack_trace_bytes", json_number(part.stack_trace_bytes())}});
    });
    print_json(Json::object({{"keys", json_number(usage.keys())},
                             {"bytes", json_number(usage.bytes())},
                             {"result_bytes", json_number(usage.result_bytes())},
                             {"stack_trace_bytes", json_number(usage.stack_trace_bytes())},
                             {"largest", largest}}));
  } else if (usage.bytes() > 0) {
    print_table(usage);
  }
  if (usage.bytes() > 0) return {};
  return failed(kNegativeResult, arguments.json ? "" : fmt::format("no key begins with '{}'", arguments.prefix));
}

}  // namespace

bool is_about_quota(const v1::Finding& finding) {
  return finding.name() == "quota_used_up" || finding.name() == "quota_nearly_used";
}

void name_largest_prefixes(Endpoints& cluster, v1::StatusResponse& view) {
  for (v1::Finding& finding : *view.mutable_findings()) {
    if (!is_about_quota(finding) || !view.has_quorum()) continue;
    const Outcome<v1::KeyUsage> usage = read_usage(cluster, "", kPrefixesInFinding);
    if (!usage || usage->largest().empty()) continue;
    std::vector<std::string> parts;
    for (const v1::PrefixUsage& part : usage->largest()) {
      parts.push_back(fmt::format("{} ({})", name_of(part), describe_size(static_cast<uint64_t>(part.bytes()))));
    }
    finding.set_text(fmt::format("{}; the largest prefixes are {}", finding.text(), fmt::join(parts, ", ")));
    finding.set_what_to_do(finding.what_to_do() + " `conclave kv usage PREFIX` shows details.");
  }
}

void add_kv_usage(const Command& top) {
  const auto arguments = std::make_shared<Arguments>();
  const Command command = top.subcommand("kv").add_subcommand(
      "usage", "show which prefixes store the most, as the quota counts it; exit code 1 if there are no keys");
  add_connection_flags(command, arguments->common);
  command.add_string("PREFIX", "TEXT", arguments->prefix, "look only at the keys with this prefix");
  command.add_bounded("--limit", arguments->limit, {1, 1000}, "the most prefixes to list (default 20)");
  add_output_flag(command, arguments->json);
  command.on_run([arguments] { return run(*arguments); });
}

}  // namespace conclave::cli
