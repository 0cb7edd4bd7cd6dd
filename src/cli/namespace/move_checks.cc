#include "cli/namespace/move_checks.h"

#include <algorithm>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "cli/namespace/survey.h"
#include "conclave/v1/move.pb.h"
#include "text/short_duration.h"
#include "text/sizes.h"

namespace conclave::cli {
namespace {

using Space = v1::NamespaceDescription;

// Returns the users that have the role, in order.
Outcome<std::vector<std::string>> users_with_role(ImportConnection& cluster, const std::string& role) {
  ASSIGN_OR_RETURN(const auto all, cluster.call(rpc::etcd::auth::kUserList));
  std::vector<std::string> requests;
  for (const std::string& user : all.users()) {
    etcdserverpb::AuthUserGetRequest request;
    request.set_name(user);
    requests.push_back(request.SerializeAsString());
  }
  ASSIGN_OR_RETURN(const std::vector<Answer> answers, cluster.call_all(rpc::etcd::auth::kUserGet.path, requests));
  std::vector<std::string> users;
  for (size_t i = 0; i < answers.size(); ++i) {
    etcdserverpb::AuthUserGetResponse user;
    if (user.ParseFromString(answers[i].message) && std::ranges::count(user.roles(), role) > 0)
      users.push_back(all.users(static_cast<int>(i)));
  }
  return users;
}

// Root is exempt from the namespace's quota, but the team would arrive unable to write.
Outcome<> check_room(ImportConnection& destination, const Space& space, const std::optional<Space>& there) {
  if (const uint64_t own = there ? there->limits().stored_bytes() : 0; own != 0 && own < space.usage().stored_bytes()) {
    return failed(kNegativeResult,
                  fmt::format("the namespace has {}, but its quota at the destination is {}",
                              describe_size(space.usage().stored_bytes()), describe_size(own)),
                  fmt::format("Raise it there with `conclave namespace set {} --quota SIZE`.", space.name()));
  }
  ASSIGN_OR_RETURN(const auto status, destination.call(rpc::cluster::kStatus));
  const uint64_t needed = status.usage().memory_bytes() + space.usage().stored_bytes();
  const uint64_t quota = status.usage().quota_bytes();
  if (quota == 0 || needed <= quota + (there ? there->usage().stored_bytes() : 0)) return {};
  return failed(
      kNegativeResult,
      fmt::format("the namespace has {}, which does not fit into the destination's quota: {}",
                  describe_size(space.usage().stored_bytes()), describe_size_of(status.usage().memory_bytes(), quota)),
      "Raise it there with `conclave setting quota SIZE`.");
}

Outcome<bool> is_prefix_empty(ImportConnection& cluster, const std::string& prefix) {
  ASSIGN_OR_RETURN(const auto first_key, RevisionReader(cluster, 0, prefix).next());
  v1::ExportFacts request;
  request.set_prefix(prefix);
  ASSIGN_OR_RETURN(const auto page, cluster.call(rpc::moves::kExport, request));
  return !first_key && page.facts().empty();
}

Outcome<> check_destination(ImportConnection& destination, const Space& space) {
  const auto refuse = [](const std::string& why, const char* hint = "") {
    return failed(kNegativeResult, "at the destination, " + why, hint);
  };
  ASSIGN_OR_RETURN(const std::optional<Space> there, find_namespace(destination, space.name()));
  if (there && there->prefix() != space.prefix())
    return refuse(fmt::format("the namespace {} has the prefix {}", space.name(), there->prefix()));
  if (there && !there->closed()) {
    return refuse(fmt::format("the namespace {} is open", space.name()),
                  "If no client uses it yet, close it there with `conclave namespace set NAME --close`.");
  }
  // The mover discards the copy of an earlier attempt, and refuses that of another source.
  if (!there || there->move_state().empty() || there->move_state() == "MOVED") {
    std::vector<std::string> prefixes(space.usage().side_prefixes().begin(), space.usage().side_prefixes().end());
    prefixes.insert(prefixes.begin(), space.prefix());
    for (const std::string& prefix : prefixes) {
      ASSIGN_OR_RETURN(const bool is_empty, is_prefix_empty(destination, prefix));
      if (!is_empty) return refuse(fmt::format("there are keys, pools or queues below {}", prefix));
    }
  }
  return check_room(destination, space, there);
}

}  // namespace

Outcome<std::optional<Space>> find_namespace(ImportConnection& cluster, const std::string& name) {
  v1::ListNamespaces request;
  request.set_name(name);
  ASSIGN_OR_RETURN(
      const std::vector<Answer> answers,
      cluster.call_all(rpc::namespaces::kList.path, {request.SerializeAsString()}, net::grpc_code::kNotFound));
  v1::NamespaceList list;
  if (!list.ParseFromString(answers.front().message) || list.namespaces().empty()) return std::nullopt;
  return list.namespaces(0);
}

Outcome<> check_holders(ImportConnection& source, const std::string& name, Duration wait_max) {
  v1::ListHolders request;
  request.set_name(name);
  ASSIGN_OR_RETURN(const auto list, source.call(rpc::moves::kHolders, request));
  if (const auto endless = std::ranges::find(list.holders(), 0, &v1::Holder::lease); endless != list.holders().end()) {
    return failed(
        kNegativeResult,
        fmt::format("'{}' may be a claim, and has lost its lease, so the move could wait for ever", endless->key()),
        "Stop its client and delete the key. If it is data, put it again afterwards.");
  }
  const auto wait_ms_for = [](const v1::Holder& holder) { return holder.ttl_ms() + holder.lock_delay_ms(); };
  const auto longest = std::ranges::max_element(list.holders(), {}, wait_ms_for);
  if (longest == list.holders().end() || wait_ms_for(*longest) <= to_milliseconds(wait_max)) return {};
  return failed(kNegativeResult,
                fmt::format("'{}' is on the lease {:x}, and waiting that out would keep the namespace closed for {}",
                            longest->key(), static_cast<uint64_t>(longest->lease()),
                            format_short_duration(wait_ms_for(*longest))),
                "Keys with a lease do not move. Delete them or stop their client first, or raise --wait-up-to.");
}

Outcome<> prepare_destination(ImportConnection& source, ImportConnection& destination, const std::string& name) {
  ASSIGN_OR_RETURN(const std::optional<Space> space, find_namespace(source, name));
  if (!space) return failed(kNegativeResult, fmt::format("the source has no namespace {}", name));
  RETURN_IF_ERROR(check_destination(destination, *space));
  v1::CreateNamespace request;
  request.set_name(name);
  request.set_prefix(space->prefix());
  request.set_closed(true);
  RETURN_IF_ERROR(destination.call_all(rpc::namespaces::kCreate.path, {request.SerializeAsString()},
                                       net::grpc_code::kAlreadyExists));
  // Only now can no client write there any more.
  return check_destination(destination, *space);
}

// Passwords cannot be read, so users do not move.
Outcome<> check_users(ImportConnection& source, ImportConnection& destination, const std::string& name) {
  ASSIGN_OR_RETURN(const auto there, users_with_role(destination, name));
  ASSIGN_OR_RETURN(auto missing, users_with_role(source, name));
  std::erase_if(missing, [&](const std::string& user) { return std::ranges::binary_search(there, user); });
  if (missing.empty()) return {};
  const std::string text =
      fmt::format("the destination lacks these users of the namespace: {}", fmt::join(missing, ", "));
  if (there.empty()) {
    return failed(
        kNegativeResult, text,
        fmt::format("Add them there with `conclave user add USER --namespace {}`, and run this again.", name));
  }
  print_progress(text);
  return {};
}

}  // namespace conclave::cli
