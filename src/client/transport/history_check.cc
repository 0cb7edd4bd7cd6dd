#include "client/transport/history_check.h"

#include <string>
#include <utility>

#include <fmt/format.h>

#include "client/core/refusals.h"
#include "client/transport/cluster_choice.h"
#include "conclave/v1/endpoint.pb.h"
#include "conclave/v1/methods.h"

namespace conclave::client {

void HistoryCheck::identify(size_t endpoint, Duration timeout, Done done) {
  const std::optional<ClusterName> chosen = ClusterName::parse(servers_.cluster_at(endpoint));
  const auto is_allowed = [chosen](const std::optional<ClusterName>& name) {
    return name && (!chosen || chosen->matches(*name));
  };
  if (chosen && chosen->generation != 0) return done({}, chosen);
  if (is_allowed(identified_)) return done({}, identified_);
  servers_.channel(endpoint).call(
      rpc::endpoint::kIdentify.path, {}, timeout,
      [this, chosen, is_allowed, done = std::move(done)](const net::GrpcStatus& status, ByteView message) mutable {
        if (status.code == net::grpc_code::kUnavailable || status.code == net::grpc_code::kDeadlineExceeded)
          return done(status, std::nullopt);
        // etcd does not know the call, and a proxy may refuse it.
        v1::IdentifyResponse answer;
        if (!status.ok() || !answer.ParseFromString(std::string(message))) return done({}, chosen);
        const std::optional<ClusterName> name = ClusterName::parse(answer.cluster_id() + "-" + answer.generation());
        if (answer.has_leader()) identified_ = name;
        done({}, is_allowed(name) ? name : chosen);
      });
}

net::GrpcStatus HistoryCheck::enter(ClusterPin& history, const std::optional<ClusterName>& found) {
  if (!history.has_begun || !history.cluster) history.cluster = found;
  if (!found || !history.cluster || found->matches(*history.cluster)) return {};
  return {.code = net::grpc_code::kFailedPrecondition,
          .message = fmt::format("the cluster was restored or built anew: it was {}, and is now {}",
                                 history.cluster->text(), found->text()),
          .reason = reason::kPlaceUnknown};
}

void HistoryCheck::within(const ClusterPin& history, size_t endpoint, net::Channel& channel,
                          const std::function<void()>& start) {
  // A learned address is bound to one cluster anyway.
  if (!history.cluster || endpoint >= servers_.given().size()) return start();
  channel.set_cluster(history.cluster->text());
  start();
  channel.set_cluster(servers_.cluster_at(endpoint));
}

void HistoryCheck::on_call_failed(const net::GrpcStatus& status) {
  if (status.reason == reason::kWrongCluster) identified_.reset();
}

}  // namespace conclave::client
