// Implements `conclave kv txn`, which checks conditions and changes keys in one revision.
#include <charconv>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "cli/calls/endpoints.h"
#include "cli/framework/commands.h"
#include "cli/output/json.h"
#include "etcd/rpc.pb.h"

namespace conclave::cli {
namespace {

using etcdserverpb::Compare;

struct Arguments {
  ConnectionFlags common;
  std::vector<std::string> if_value;
  std::vector<std::string> if_exists;
  std::vector<std::string> if_missing;
  std::vector<std::string> if_created;
  std::vector<std::string> if_modified;
  std::vector<std::string> puts;
  std::vector<std::string> deletes;
  std::string output;
};

struct KeyValueArgument {
  std::string key;
  std::string value;
};

Outcome<KeyValueArgument> split_key_value(std::string_view flag, const std::string& text) {
  const size_t sign = text.find('=');
  if (sign == std::string::npos) return failed(kUsage, fmt::format("{}: '{}' has no = after the key", flag, text));
  return KeyValueArgument{text.substr(0, sign), text.substr(sign + 1)};
}

Outcome<int64_t> parse_revision(std::string_view flag, const std::string& text) {
  int64_t revision = 0;
  const char* const end = text.data() + text.size();
  const auto parsed = std::from_chars(text.data(), end, revision);
  if (parsed.ec == std::errc() && parsed.ptr == end && revision >= 0) return revision;
  return failed(kUsage, fmt::format("{}: '{}' is not a revision", flag, text));
}

Outcome<etcdserverpb::TxnRequest> make_request(const Arguments& arguments) {
  etcdserverpb::TxnRequest txn;
  const auto compare = [&](const std::string& key, Compare::CompareTarget target,
                           Compare::CompareResult result = Compare::EQUAL) {
    Compare* added = txn.add_compare();
    added->set_key(key);
    added->set_target(target);
    added->set_result(result);
    return added;
  };
  for (const std::string& key : arguments.if_exists) compare(key, Compare::VERSION, Compare::GREATER)->set_version(0);
  for (const std::string& key : arguments.if_missing) compare(key, Compare::VERSION)->set_version(0);
  for (const std::string& text : arguments.if_value) {
    ASSIGN_OR_RETURN(const KeyValueArgument pair, split_key_value("--if-value", text));
    compare(pair.key, Compare::VALUE)->set_value(pair.value);
  }
  for (const std::string& text : arguments.if_created) {
    ASSIGN_OR_RETURN(const KeyValueArgument pair, split_key_value("--if-created", text));
    ASSIGN_OR_RETURN(const int64_t revision, parse_revision("--if-created", pair.value));
    compare(pair.key, Compare::CREATE)->set_create_revision(revision);
  }
  for (const std::string& text : arguments.if_modified) {
    ASSIGN_OR_RETURN(const KeyValueArgument pair, split_key_value("--if-modified", text));
    ASSIGN_OR_RETURN(const int64_t revision, parse_revision("--if-modified", pair.value));
    compare(pair.key, Compare::MOD)->set_mod_revision(revision);
  }
  for (const std::string& text : arguments.puts) {
    ASSIGN_OR_RETURN(const KeyValueArgument pair, split_key_value("--put", text));
    etcdserverpb::PutRequest* put = txn.add_success()->mutable_request_put();
    put->set_key(pair.key);
    put->set_value(pair.value);
  }
  for (const std::string& key : arguments.deletes) txn.add_success()->mutable_request_delete_range()->set_key(key);
  if (txn.compare().empty() && txn.success().empty()) {
    return failed(kUsage, "the transaction is empty", "`conclave help kv txn` shows its conditions and changes.");
  }
  return txn;
}

Outcome<> run(const Arguments& arguments) {
  ASSIGN_OR_RETURN(const auto request, make_request(arguments));
  ASSIGN_OR_RETURN(Endpoints cluster, open_endpoints(arguments.common));
  ASSIGN_OR_RETURN(const auto response, cluster.write(rpc::etcd::kv::kTxn, request));
  const int64_t revision = response.header().revision();
  if (arguments.output == "json") {
    print_json(Json::object({{"succeeded", response.succeeded()}, {"revision", json_number(revision)}}));
  } else if (response.succeeded()) {
    fmt::print("{}{}\n", arguments.output == "value" ? "" : "revision ", revision);
  }
  if (response.succeeded()) return {};
  return failed(kNegativeResult, arguments.output == "json" ? "" : "a condition is false, so nothing was changed");
}

}  // namespace

void add_kv_txn(const Command& top) {
  const auto arguments = std::make_shared<Arguments>();
  const Command txn = top.subcommand("kv").add_subcommand(
      "txn", "change keys together if all conditions are true; exit code 1 if one is false; flags may be repeated");
  add_connection_flags(txn, arguments->common);
  txn.add_repeated("--if-value", "KEY=VALUE", arguments->if_value, "the key has this value");
  txn.add_repeated("--if-exists", "KEY", arguments->if_exists, "the key exists");
  txn.add_repeated("--if-missing", "KEY", arguments->if_missing, "the key does not exist");
  txn.add_repeated(
      "--if-created", "KEY=REVISION", arguments->if_created,
      "the key was created at this revision; for a lock, the key is NAME/SESSION and the revision its token");
  txn.add_repeated("--if-modified", "KEY=REVISION", arguments->if_modified,
                   "the key was last written at this revision");
  txn.add_repeated("--put", "KEY=VALUE", arguments->puts, "write this value; the key ends at the first =");
  txn.add_repeated("--del", "KEY", arguments->deletes, "delete this key");
  txn.add_choice("-o,--output", arguments->output, {"table", "json", "value"}, "the output format");
  txn.on_run([arguments] { return run(*arguments); });
}

}  // namespace conclave::cli
