#include "client/transport/cluster_choice.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "client/core/limits.h"
#include "client/transport/cluster_discovery.h"
#include "conclave/reasons.h"
#include "conclave/v1/methods.h"

namespace conclave::client {
namespace {

constexpr Duration kDiscoveryTimeout = std::chrono::seconds(5);

}  // namespace

struct ClusterChoice::Discovery {
  // They are closed afterwards, so that a client does not keep a connection to every server.
  std::vector<std::unique_ptr<net::Channel>> channels;
  std::vector<v1::IdentifyResponse> answers;
  size_t unanswered = 0;
  bool has_unnamed_server = false;  // etcd, which the command line imports from, does not know the call.
  Instant ends_at = kNever;
  net::TimerId timer = 0;
};

ClusterChoice::ClusterChoice(net::Loop& loop, std::vector<net::Endpoint> endpoints, std::function<void()> on_chosen)
    : loop_(loop),
      endpoints_(std::move(endpoints)),
      on_chosen_(std::move(on_chosen)),
      pin_(endpoints_.empty() ? std::nullopt : endpoints_.front().cluster),
      chosen_(pin_),
      is_made_(endpoints_.size() <= 1),
      had_quorum_(endpoints_.size()),
      voter_ids_(endpoints_.size()) {}

ClusterChoice::~ClusterChoice() = default;

void ClusterChoice::shut_down() {
  if (discovery_) loop_.cancel(discovery_->timer);
  discovery_.reset();
  for (const auto& [number, waiter] : std::exchange(waiters_, {})) loop_.cancel(waiter.timer);
  is_made_ = true;
  next_discovery_at_ = kNever;
}

size_t ClusterChoice::with_quorum(size_t start) const {
  if (start >= endpoints_.size()) return start;  // a learned address
  for (size_t step = 0; step < endpoints_.size(); ++step) {
    if (const size_t endpoint = (start + step) % endpoints_.size(); had_quorum_[endpoint]) return endpoint;
  }
  return start;
}

bool ClusterChoice::allows(const v1::IdentifyResponse& answer) const {
  const std::optional<ClusterName> name = ClusterName::parse(answer.cluster_id() + "-" + answer.generation());
  return name && (!chosen_ || chosen_->matches(*name));
}

void ClusterChoice::make(Instant deadline, Done done) {
  const uint64_t number = ++last_waiter_;
  Waiter& waiter = waiters_[number] = {.done = std::move(done)};
  if (deadline != kNever) {
    waiter.timer = loop_.call_at(deadline, [this, number] {
      answer_waiter(
          number,
          {.code = net::grpc_code::kDeadlineExceeded, .message = "no answer in time", .reason = reason::kTimedOut});
    });
  }
  start_discovery();
}

void ClusterChoice::answer_waiter(uint64_t number, const net::GrpcStatus& status) {
  auto waiter = waiters_.extract(number);
  if (waiter.empty()) return;
  loop_.cancel(waiter.mapped().timer);
  waiter.mapped().done(status);
}

void ClusterChoice::on_call_failed(const net::GrpcStatus& status) {
  if (endpoints_.size() > 1 && status.reason == reason::kWrongCluster && loop_.now() >= next_discovery_at_) {
    start_discovery();
  }
}

void ClusterChoice::start_discovery() {
  if (discovery_) return;
  discovery_ = std::make_unique<Discovery>();
  discovery_->answers.resize(endpoints_.size());
  discovery_->unanswered = endpoints_.size();
  for (const net::Endpoint& endpoint : endpoints_) {
    discovery_->channels.push_back(endpoint.make_channel(loop_));
    discovery_->channels.back()->call(
        rpc::endpoint::kIdentify.path, {}, kDiscoveryTimeout,
        [this, index = discovery_->channels.size() - 1](const net::GrpcStatus& status, ByteView message) {
          on_answer(index, status, message);
        });
  }
}

void ClusterChoice::on_answer(size_t endpoint, const net::GrpcStatus& status, ByteView message) {
  Discovery& discovery = *discovery_;
  const bool is_unnamed = status.code == net::grpc_code::kUnimplemented;
  discovery.has_unnamed_server = discovery.has_unnamed_server || is_unnamed;
  if (status.ok() && !discovery.answers[endpoint].ParseFromString(std::string(message)))
    discovery.answers[endpoint].Clear();

  Instant ends_at = kNever;
  if (--discovery.unanswered == 0) {
    ends_at = loop_.now();
  } else if (status.ok() || is_unnamed) {
    const bool has_majority = std::ranges::any_of(
        live_clusters(discovery.answers, pin_),
        [&](const LiveCluster& cluster) { return cluster.endpoints.size() > endpoints_.size() / 2; });
    ends_at = loop_.now() + (has_majority ? limits::kDiscoverySilenceBesideMajority : limits::kDiscoverySilenceMax);
  }
  if (ends_at >= discovery.ends_at) return;
  // Even the last answer goes through a timer, because a channel must outlive its callback.
  discovery.ends_at = ends_at;
  loop_.cancel(discovery.timer);
  discovery.timer = loop_.call_at(ends_at, [this] { finish_discovery(); });
}

void ClusterChoice::finish_discovery() {
  const net::GrpcStatus status = choose(*std::exchange(discovery_, nullptr));
  next_discovery_at_ = loop_.now() + limits::kDiscoveryIntervalMin;
  // A callback may start the next discovery, and wait for that.
  const uint64_t last = last_waiter_;
  while (!waiters_.empty() && waiters_.begin()->first <= last) answer_waiter(waiters_.begin()->first, status);
}

net::GrpcStatus ClusterChoice::choose(const Discovery& discovery) {
  std::vector<LiveCluster> live = live_clusters(discovery.answers, pin_);
  const auto is_own = [this](const LiveCluster& cluster) { return is_made_ && chosen_ == cluster.name; };
  if (const auto own = std::ranges::find_if(live, is_own); own != live.end()) live = {LiveCluster(*own)};

  had_quorum_.assign(endpoints_.size(), false);
  if (live.size() > 1) {
    const auto describe = [this](const LiveCluster& cluster) {
      return fmt::format("{} belongs to {}", endpoints_[cluster.endpoints.front()].text(), cluster.name.text());
    };
    return {.code = net::grpc_code::kFailedPrecondition,
            .message = fmt::format("the endpoints belong to different clusters, which could both grant a lock: {}, "
                                   "and {}. Stop the wrong cluster, or name the right one in CONCLAVE_CLUSTER_ID",
                                   describe(live[0]), describe(live[1])),
            .reason = reason::kClustersDiffer};
  }
  is_made_ = is_made_ || discovery.has_unnamed_server || !live.empty();
  if (live.empty()) return {};
  for (const size_t endpoint : live.front().endpoints) {
    had_quorum_[endpoint] = discovery.answers[endpoint].has_leader();
    voter_ids_[endpoint] = discovery.answers[endpoint].voter_id();
  }
  chosen_ = live.front().name;
  on_chosen_();
  return {};
}

}  // namespace conclave::client
