// Implements `conclave namespace create|set|get|delete`.
#include <memory>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/bytes.h"
#include "cli/calls/cluster_queries.h"
#include "cli/framework/commands.h"
#include "cli/framework/confirmation.h"
#include "cli/namespace/move_checks.h"
#include "cli/namespace/other_access.h"
#include "cli/namespace/report.h"
#include "cli/namespace/survey.h"
#include "diagnosis/namespace_limits.h"
#include "text/quoting.h"
#include "text/sizes.h"

namespace conclave::cli {
namespace {

struct Arguments {
  ConnectionFlags common;
  std::string name;
  std::string prefix;
  v1::NamespaceLimits limits;
  bool closes = false;
  bool opens = false;
  bool skips_confirmation = false;
  bool json = false;
};

void print_result(const std::string& what, const v1::NamespaceDescription& space) {
  std::vector<std::string> parts;
  for (const diagnosis::NamespaceLimit& limit : diagnosis::namespace_limits()) {
    if (const uint64_t value = limit.of(space.limits()); value != 0)
      parts.push_back(fmt::format("{} {}", limit.flag, limit.describe(value)));
  }
  if (parts.empty()) parts.emplace_back("no limits");
  fmt::print("{}: {}{}\n", escape_controls(what), space.closed() ? "closed, " : "", fmt::join(parts, ", "));
  if (space.limits().stored_bytes() != 0 && space.usage().stored_bytes() > space.limits().stored_bytes()) {
    print_progress(fmt::format("warning: the namespace stores {}, so new data is refused from now on",
                               describe_size(space.usage().stored_bytes())));
  }
}

Outcome<> create(const Arguments& arguments, Endpoints& cluster) {
  v1::CreateNamespace request;
  request.set_name(arguments.name);
  request.set_prefix(arguments.prefix);
  request.set_closed(arguments.closes);
  *request.mutable_limits() = arguments.limits;
  ASSIGN_OR_RETURN(const auto space, cluster.write(rpc::namespaces::kCreate, request));
  print_result(fmt::format("created namespace {0} with the prefix {1} and the role {0}", space.name(), space.prefix()),
               space);
  std::fflush(stdout);
  // The namespace exists, so a failure here must not make the command fail.
  for (const std::string& warning : describe_other_access(cluster, space).value_or(std::vector<std::string>()))
    print_progress(escape_controls(warning));
  warn_of_suspended_on_dead(cluster);
  return {};
}

// The other cluster of such a move may serve the same namespace, which only an operator can know.
Outcome<> check_has_no_marker(Endpoints& cluster, const std::string& name) {
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(kMoveMarkerPrefix) + name);
  ASSIGN_OR_RETURN(const auto found, cluster.read(rpc::etcd::kv::kRange, request));
  if (found.kvs().empty()) return {};
  return failed(kNegativeResult, fmt::format("the namespace {} has a move of version 0.2", name),
                fmt::format("Make sure that no client can use it on both clusters. Then run `conclave kv del {}`.",
                            quote_final_argument(request.key())));
}

Outcome<> set(const Arguments& arguments, Endpoints& cluster) {
  if (arguments.limits.ByteSizeLong() == 0 && !arguments.closes && !arguments.opens)
    return failed(kUsage, "nothing to change: give a limit such as --quota, or --close or --open");
  if (arguments.opens) RETURN_IF_ERROR(check_has_no_marker(cluster, arguments.name));
  v1::UpdateNamespace request;
  request.set_name(arguments.name);
  *request.mutable_limits() = arguments.limits;
  if (arguments.closes || arguments.opens) request.set_closed(arguments.closes);
  ASSIGN_OR_RETURN(const auto space,
                   cluster.ask(rpc::namespaces::kUpdate, request, RetryPolicy::kIdempotentWrite, cluster.timeout()));
  print_result("updated namespace " + space.name(), space);
  return {};
}

Outcome<> get(const Arguments& arguments, Endpoints& cluster) {
  ASSIGN_OR_RETURN(const Listing listing, query_namespaces(cluster, {.name = arguments.name}));
  fmt::print("{}", arguments.json ? as_json(listing) : as_tables(listing));
  std::fflush(stdout);
  if (!arguments.json) std::ranges::for_each(listing.remarks, print_progress);
  return {};
}

Outcome<> erase(const Arguments& arguments, Endpoints& cluster) {
  RETURN_IF_ERROR(check_has_no_marker(cluster, arguments.name));
  v1::ListNamespaces which;
  which.set_name(arguments.name);
  ASSIGN_OR_RETURN(const auto found, cluster.read(rpc::namespaces::kList, which));
  const bool has_moved = !found.namespaces().empty() && found.namespaces(0).move_state() == "MOVED";
  if (has_moved && !arguments.skips_confirmation) {
    RETURN_IF_ERROR(ask_for_confirmation(fmt::format(
        "The namespace {} has moved to the cluster {:x}. Clients that still connect here will no longer be refused. "
        "Delete it?",
        arguments.name, found.namespaces(0).move_cluster())));
  }
  v1::DeleteNamespace request;
  request.set_name(arguments.name);
  RETURN_IF_ERROR(cluster.write(rpc::namespaces::kDelete, request));
  fmt::print("deleted namespace {}; its keys, role and users are kept, without limits\n", arguments.name);
  (void)std::fflush(stdout);
  print_progress(fmt::format(
      "warning: its role still opens its prefix. Before another team gets that, run `conclave role delete {}`",
      arguments.name));
  return {};
}

void add_limit_flags(const Command& verb, v1::NamespaceLimits& limits) {
  for (const diagnosis::NamespaceLimit& limit : diagnosis::namespace_limits()) {
    const std::string flag = fmt::format("--{}", limit.flag);
    verb.add_parsed(flag, limit.unit == diagnosis::NamespaceLimit::Unit::kCount ? "N" : "SIZE", limit.text,
                    [flag, &limit, &limits](const std::string& typed) {
                      const Result<uint64_t> value = limit.parse(typed);
                      if (!value) throw UsageError(flag, value.error().message);
                      limit.set(limits, *value);
                    });
  }
}

}  // namespace

void add_namespace(const Command& top) {
  const Command parent = top.add_subcommand("namespace", "give a team a key prefix with limits, or move it elsewhere");
  parent.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  const auto verb = [&](const char* name, const char* text, Outcome<> (*run)(const Arguments&, Endpoints&)) {
    const Command added = parent.add_subcommand(name, text);
    add_connection_flags(added, arguments->common);
    added.add_required("NAME", arguments->name, "the namespace");
    added.on_run([arguments, run]() -> Outcome<> {
      if (!is_utf8(arguments->name)) return failed(kUsage, "names must be valid UTF-8");
      ASSIGN_OR_RETURN(Endpoints cluster, open_endpoints(arguments->common));
      return run(*arguments, cluster);
    });
    return added;
  };
  const Command creating = verb("create", "create a namespace, and a role of the same name for its users", create);
  creating.add_string("--prefix", "TEXT", arguments->prefix, "the prefix of its keys (default NAME/)");
  add_limit_flags(creating, arguments->limits);
  creating.add_switch("--closed", arguments->closes, "create it closed, to add its users before it moves here");
  const Command setting = verb("set", "change limits, where 0 or none removes one; or close or open it", set);
  add_limit_flags(setting, arguments->limits);
  setting.add_switch("--close", arguments->closes, "refuse its users and its keys, so that its sessions expire");
  setting.add_switch("--open", arguments->opens, "reopen a closed namespace");
  setting.forbid_together("--close", "--open");
  add_output_flag(verb("get", "show each limit, and how much of it is used", get), arguments->json);
  verb("delete", "delete a namespace and its limits; its keys, role and users are kept", erase)
      .add_switch("-y,--yes", arguments->skips_confirmation, "do not ask before deleting one that has moved away");
  add_namespace_move(parent);
}

}  // namespace conclave::cli
