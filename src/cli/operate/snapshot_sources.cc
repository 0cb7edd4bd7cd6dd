#include "cli/operate/snapshot_sources.h"

#include <algorithm>
#include <functional>
#include <map>
#include <thread>

#include <fmt/format.h>

#include "etcd/rpc.pb.h"

namespace conclave::cli {
namespace {

// One server that lags or hangs must leave time for the others.
constexpr Duration kSourceTimeout = std::chrono::seconds(2);
constexpr Duration kSourceRetryPause = std::chrono::milliseconds(200);

template <class Request, class Response>
std::optional<Response> ask_source(Endpoints& endpoints, size_t endpoint, rpc::Method<Request, Response> method,
                                   const Request& request = Request()) {
  const Duration timeout = endpoints.size() == 1 ? endpoints.timeout() : kSourceTimeout;
  const Answer answer = endpoints.call_at(endpoint, method.path, request.SerializeAsString(), timeout);
  Response response;
  if (!answer.status.ok() || !response.ParseFromString(answer.message)) return std::nullopt;
  return response;
}

// The list of members is the one linearizable read that needs no permission for any key.
std::optional<SnapshotSource> find_confirmed_source(Endpoints& endpoints, size_t first) {
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(true);
  const Instant end = endpoints.clock().now() + endpoints.timeout();
  while (true) {
    for (size_t i = 0; i < endpoints.size(); ++i) {
      const size_t endpoint = (first + i) % endpoints.size();
      const auto members = ask_source(endpoints, endpoint, rpc::etcd::cluster::kMemberList, request);
      if (members) return SnapshotSource{.endpoint = endpoint, .confirmed_revision = members->header().revision()};
    }
    // An election may be under way.
    if (endpoints.clock().now() + kSourceRetryPause >= end) return std::nullopt;
    std::this_thread::sleep_for(kSourceRetryPause);
  }
}

}  // namespace

Outcome<std::vector<SnapshotSource>> find_snapshot_sources(Endpoints& endpoints) {
  const Answer reached =
      endpoints.call(rpc::etcd::maintenance::kStatus.path, {}, RetryPolicy::kIdempotent, endpoints.timeout());
  if (!reached.status.ok()) return std::unexpected(endpoints.failure_of(reached));
  if (const auto confirmed = find_confirmed_source(endpoints, reached.endpoint)) return std::vector{*confirmed};

  std::multimap<uint64_t, size_t, std::greater<>> by_applied_index;
  for (size_t i = 0; i < endpoints.size(); ++i) {
    if (const auto status = ask_source(endpoints, i, rpc::etcd::maintenance::kStatus))
      by_applied_index.emplace(status->raftappliedindex(), i);
  }
  std::vector<SnapshotSource> sources;
  sources.reserve(by_applied_index.size());
  for (const auto& [index, endpoint] : by_applied_index) sources.push_back({.endpoint = endpoint});
  if (sources.empty()) sources.push_back({.endpoint = reached.endpoint});
  return sources;
}

std::optional<int64_t> state_age_ms(Endpoints& endpoints, size_t endpoint) {
  const auto status = ask_source(endpoints, endpoint, rpc::etcd::maintenance::kStatus);
  const auto view = ask_source(endpoints, endpoint, rpc::cluster::kStatus);
  if (!status || !view) return std::nullopt;
  const auto server =
      std::ranges::find(view->servers(), fmt::format("{:x}", status->header().member_id()), &v1::ServerStatus::id);
  if (server == view->servers().end() || !server->condition().has_lag_ms()) return std::nullopt;
  return static_cast<int64_t>(server->condition().lag_ms() + server->heard_ms());
}

}  // namespace conclave::cli
