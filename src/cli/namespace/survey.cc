#include "cli/namespace/survey.h"

#include <algorithm>
#include <future>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "etcd/rpc.pb.h"

namespace conclave::cli {
namespace {

// A server that hangs must not hold up the figures of the others for long.
constexpr Duration kLoadTimeout = std::chrono::seconds(2);

void add_load(const v1::NamespaceLoad& more, v1::NamespaceLoad& sum) {
  if (sum.last_refusal().empty() || more.refusals_per_second() > sum.refusals_per_second())
    sum.set_last_refusal(more.last_refusal());
  sum.set_watches(sum.watches() + more.watches());
  sum.set_waiters(sum.waiters() + more.waiters());
  sum.set_writes_per_second(sum.writes_per_second() + more.writes_per_second());
  sum.set_written_bytes_per_second(sum.written_bytes_per_second() + more.written_bytes_per_second());
  sum.set_read_bytes_per_second(sum.read_bytes_per_second() + more.read_bytes_per_second());
  sum.set_refusals_per_second(sum.refusals_per_second() + more.refusals_per_second());
  sum.set_writes_waiting(sum.writes_waiting() + more.writes_waiting());
}

// Counts each server once, however many addresses lead to it.
class LoadSum {
 public:
  LoadSum(const etcdserverpb::MemberListResponse& members, v1::ListNamespaces request) : members_(members) {
    request.set_serializable(true);
    request_ = request.SerializeAsString();
  }

  void ask_each(Endpoints& servers) {
    std::vector<std::future<std::optional<ServerLoad>>> answers;
    answers.reserve(servers.size());
    for (size_t i = 0; i < servers.size(); ++i) {
      answers.push_back(std::async(std::launch::async, [this, &servers, i] { return ask(servers, i); }));
    }
    for (auto& answer : answers) {
      const std::optional<ServerLoad> load = answer.get();
      if (!load || !counted_.insert(load->member).second) continue;
      for (const v1::NamespaceDescription& space : load->list.namespaces()) add_load(space.load(), sums_[space.name()]);
    }
  }
  [[nodiscard]] std::vector<etcdserverpb::Member> missing() const {
    std::vector<etcdserverpb::Member> found;
    for (const etcdserverpb::Member& member : members_.members()) {
      if (!counted_.contains(member.id())) found.push_back(member);
    }
    return found;
  }
  [[nodiscard]] const v1::NamespaceLoad& of(const std::string& name) { return sums_[name]; }

 private:
  struct ServerLoad {
    uint64_t member = 0;
    v1::NamespaceList list;
  };
  [[nodiscard]] std::optional<ServerLoad> ask(Endpoints& servers, size_t index) const {
    const auto call = [&](std::string_view path, std::string_view request, google::protobuf::MessageLite& response) {
      const Answer answer = servers.call_at(index, path, request, std::min(servers.timeout(), kLoadTimeout));
      return answer.status.ok() && response.ParseFromString(answer.message);
    };
    etcdserverpb::StatusResponse status;
    if (!call(rpc::etcd::maintenance::kStatus.path, {}, status)) return std::nullopt;
    if (status.header().cluster_id() != members_.header().cluster_id()) return std::nullopt;
    ServerLoad load{.member = status.header().member_id()};
    return call(rpc::namespaces::kList.path, request_, load.list) ? std::optional(std::move(load)) : std::nullopt;
  }

  const etcdserverpb::MemberListResponse& members_;
  std::string request_;
  std::set<uint64_t> counted_;
  std::map<std::string, v1::NamespaceLoad> sums_;
};

// The addresses get the settings of `model`. A password that the user sends over TLS is never sent without.
std::vector<Endpoint> endpoints_of(const std::vector<etcdserverpb::Member>& members, const Endpoint& model) {
  std::vector<Endpoint> endpoints;
  for (const etcdserverpb::Member& member : members) {
    for (const std::string& url : member.clienturls()) {
      const Result<std::vector<Endpoint>> parsed = parse_endpoints(url);
      if (!parsed || parsed->front().wants_tls != (model.tls != nullptr)) continue;
      Endpoint& endpoint = endpoints.emplace_back(model);
      endpoint.host = parsed->front().host;
      endpoint.port = parsed->front().port;
    }
  }
  return endpoints;
}

Outcome<NamespaceSurvey> with_load_of_all_servers(Endpoints& cluster, const v1::ListNamespaces& request,
                                                  const v1::NamespaceList& list) {
  ASSIGN_OR_RETURN(const auto members, cluster.read(rpc::etcd::cluster::kMemberList));
  LoadSum load(members, request);
  load.ask_each(cluster);
  if (std::vector<Endpoint> others = endpoints_of(load.missing(), cluster.at(0)); !others.empty()) {
    Endpoints servers(std::move(others), cluster.timeout());
    load.ask_each(servers);
  }
  NamespaceSurvey survey{.namespaces = {list.namespaces().begin(), list.namespaces().end()}};
  for (v1::NamespaceDescription& space : survey.namespaces) *space.mutable_load() = load.of(space.name());
  for (const etcdserverpb::Member& member : load.missing()) {
    survey.missing_servers.push_back(member.name().empty() ? fmt::format("{:x}", member.id()) : member.name());
  }
  return survey;
}

}  // namespace

std::string NamespaceSurvey::describe_missing_load() const {
  if (missing_servers.empty()) return "";
  return fmt::format("the load on {} could not be read, and is not included", fmt::join(missing_servers, ", "));
}

Outcome<NamespaceSurvey> survey_namespaces(Endpoints& cluster, const std::string& name) {
  v1::ListNamespaces request;
  request.set_name(name);
  ASSIGN_OR_RETURN(const auto list, cluster.read(rpc::namespaces::kList, request));
  return with_load_of_all_servers(cluster, request, list);
}

Outcome<NamespaceSurvey> survey_namespaces_if_any(Endpoints& cluster) {
  ASSIGN_OR_RETURN(const auto list, cluster.read(rpc::namespaces::kList));
  if (list.namespaces().empty() || list.namespaces(0).name() == "default") return NamespaceSurvey();
  return with_load_of_all_servers(cluster, {}, list);
}

}  // namespace conclave::cli
