#include "server/ports/cluster_guard.h"

#include <algorithm>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "api/common/cluster_status.h"
#include "base/json.h"
#include "base/reasons.h"
#include "conclave/v1/endpoint.pb.h"
#include "conclave/v1/methods.h"
#include "net/grpc/grpc_framing.h"
#include "server/ports/decided_call.h"

namespace conclave::server {
namespace {

constexpr std::string_view kIdentifyRoute = "/v1/endpoint/identify";

v1::IdentifyResponse identify(const ServedCluster& cluster) {
  v1::IdentifyResponse response;
  if (cluster.raft == nullptr || cluster.raft->membership().members().empty()) return response;
  response.set_cluster_id(fmt::format("{:x}", cluster.name.id));
  response.set_generation(fmt::format("{:x}", cluster.name.generation));
  response.set_has_leader(cluster.raft->leader().is_set() && !cluster.is_stalled);
  response.set_voters(static_cast<uint32_t>(
      std::ranges::count(cluster.raft->membership().members(), MemberRole::kVoter, &Member::role)));
  if (cluster.raft->status().voter) response.set_voter_id(fmt::format("{:x}", cluster.self.value()));
  if (cluster.replaced_leader.is_set() && response.has_leader())
    response.set_replaced_leader_id(fmt::format("{:x}", cluster.replaced_leader.value()));
  response.set_takes_busy_sessions(cluster.raft->leader() == cluster.self && cluster.has_time_to_spare);
  return response;
}

std::optional<net::GrpcStatus> refusal_for_header(std::string_view header, const ServedCluster& cluster) {
  // A server without a replica refuses every call anyway, and says what it waits for.
  if (header.empty() || cluster.raft == nullptr) return std::nullopt;
  const std::optional<ClusterName> wanted = ClusterName::parse(header);
  if (!wanted) {
    return net::GrpcStatus{
        .code = net::grpc_code::kInvalidArgument,
        .message = "INVALID_REQUEST: the header conclave-cluster must be ID or ID-GENERATION, in hexadecimal",
        .reason = reason::kInvalidRequest};
  }
  if (wanted->matches(cluster.name)) return std::nullopt;
  return net::GrpcStatus{.code = net::grpc_code::kUnavailable,
                         .message = fmt::format("WRONG_CLUSTER: this server belongs to the cluster {}, not to {}",
                                                cluster.name.text(), wanted->text()),
                         .reason = reason::kWrongCluster};
}

}  // namespace

std::unique_ptr<net::CallHandler> guard_call(net::ServerCall& call, const ServedCluster& cluster) {
  if (call.path() == rpc::endpoint::kIdentify.path) {
    return std::make_unique<DecidedCall>(call, net::GrpcStatus(), identify(cluster).SerializeAsString());
  }
  std::optional<net::GrpcStatus> refusal = refusal_for_header(call.header(kClusterHeader), cluster);
  return refusal ? std::make_unique<DecidedCall>(call, std::move(*refusal)) : nullptr;
}

std::optional<net::HttpResponse> guard_request(const net::HttpRequest& request, const ServedCluster& cluster) {
  if (request.target == kIdentifyRoute) {
    if (request.method != "POST") return net::HttpResponse{.status = 405, .body = "use POST\n", .allow = "POST"};
    return net::HttpResponse{.content_type = "application/json", .body = api::json_of(identify(cluster))};
  }
  const auto field = std::ranges::find(request.fields, kClusterHeader, &std::pair<std::string, std::string>::first);
  if (field == request.fields.end()) return std::nullopt;
  const std::optional<net::GrpcStatus> refusal = refusal_for_header(field->second, cluster);
  if (!refusal) return std::nullopt;
  Json details = Json::array();
  details.append(Json::object({{"@type", "type.googleapis.com/google.rpc.ErrorInfo"},
                               {"reason", refusal->reason},
                               {"domain", net::kErrorDomain}}));
  const Json body = Json::object(
      {{"error", refusal->message}, {"code", refusal->code}, {"message", refusal->message}, {"details", details}});
  return net::HttpResponse{.status = refusal->code == net::grpc_code::kUnavailable ? 503 : 400,
                           .content_type = "application/json",
                           .body = body.text()};
}

}  // namespace conclave::server
