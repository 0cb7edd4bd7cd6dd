#include "client/transport/address_learner.h"

#include <arpa/inet.h>

#include <algorithm>
#include <utility>

#include "conclave/client/etcd_ranges.pb.h"
#include "conclave/v1/endpoint.pb.h"
#include "conclave/v1/methods.h"
#include "net/tcp/address.h"

namespace conclave::client {
namespace {

constexpr size_t kLearnedAddressesMax = 64;
// A short command has ended by then, and so pays nothing.
constexpr Duration kFirstRefreshDelay = std::chrono::milliseconds(300);
constexpr Duration kRefreshIntervalMin = std::chrono::seconds(9);
constexpr uint64_t kRefreshJitterMs = 2000;
constexpr Duration kRefreshTimeout = std::chrono::seconds(5);
constexpr Duration kRestAfterRefusal = std::chrono::minutes(10);

enum class HostKind : uint8_t { kUnspecified, kLoopback, kOther };

HostKind kind_of_host(const std::string& host) {
  if (host == "localhost" || host.ends_with(".localhost") || host.starts_with(net::kUnixPrefix))
    return HostKind::kLoopback;
  // An IPv4 address is read in its IPv6 form, so that both forms count alike.
  in6_addr address{};
  if (::inet_pton(AF_INET6, (host.contains(':') ? host : "::ffff:" + host).c_str(), &address) != 1)
    return HostKind::kOther;
  const bool is_ipv4 = IN6_IS_ADDR_V4MAPPED(&address);
  if (is_ipv4 ? address.s6_addr[12] == 0 : IN6_IS_ADDR_UNSPECIFIED(&address)) return HostKind::kUnspecified;
  if (is_ipv4 ? address.s6_addr[12] == 127 : IN6_IS_ADDR_LOOPBACK(&address)) return HostKind::kLoopback;
  return HostKind::kOther;
}

bool is_socket_file(const net::Endpoint& endpoint) {
  return endpoint.host.starts_with(net::kUnixPrefix);
}

}  // namespace

std::vector<net::Endpoint> addresses_to_learn(const std::vector<std::string>& urls,
                                              const std::vector<net::Endpoint>& given, const net::Endpoint& source) {
  std::vector<net::Endpoint> learned;
  // TLS wins in a mixed list. A client of the local socket has no settings for the network.
  auto model = std::ranges::find_if(given, [](const net::Endpoint& endpoint) { return endpoint.tls != nullptr; });
  if (model == given.end()) model = std::ranges::find_if_not(given, is_socket_file);
  if (model == given.end()) return learned;
  for (const std::string& url : urls) {
    if (learned.size() == kLearnedAddressesMax) break;
    const auto parsed = net::parse_endpoints(url);
    if (!parsed || is_socket_file(parsed->front())) continue;
    net::Endpoint address = *model;
    address.host = parsed->front().host;
    address.port = parsed->front().port;
    const HostKind kind = kind_of_host(address.host);
    if (kind == HostKind::kUnspecified || (kind == HostKind::kLoopback && kind_of_host(source.host) != kind)) continue;
    const auto is_same = [&](const net::Endpoint& other) { return other.text() == address.text(); };
    if (std::ranges::none_of(given, is_same) && std::ranges::none_of(learned, is_same))
      learned.push_back(std::move(address));
  }
  return learned;
}

void AddressLearner::on_success(size_t endpoint) {
  first_endpoint_ = endpoint;
  if (!std::exchange(is_running_, true)) refresh_at(std::max(loop_.now() + kFirstRefreshDelay, rests_until_));
}

void AddressLearner::refresh_later() {
  refresh_at(loop_.now() + kRefreshIntervalMin + std::chrono::milliseconds(random_.next() % kRefreshJitterMs));
}

// It begins again only after a success, so a password that is sent with every call is not known to be wrong then.
void AddressLearner::rest() {
  is_running_ = false;
  has_logged_in_ = false;
  rests_until_ = loop_.now() + kRestAfterRefusal;
}

void AddressLearner::refresh_at(Instant at) {
  timer_ = loop_.call_at(at, [this] {
    timer_ = 0;
    if (!calls_.cluster_choice().is_made()) return refresh_later();
    // An idle client has no other way to find a server that is still there.
    unasked_.clear();
    for (size_t i = 0; i < calls_.servers().given().size(); ++i) unasked_.push_back(i);
    for (const size_t i : calls_.servers().learned()) unasked_.push_back(i);
    std::erase(unasked_, first_endpoint_);
    unasked_.push_front(first_endpoint_);
    ask_next_server();
  });
}

void AddressLearner::ask_next_server() {
  if (unasked_.empty()) return refresh_later();
  const size_t endpoint = unasked_.front();
  unasked_.pop_front();
  calls_.channel(endpoint).call(
      rpc::endpoint::kIdentify.path, {}, kRefreshTimeout,
      [this, endpoint](const net::GrpcStatus& status, ByteView message) {
        v1::IdentifyResponse identity;
        // A server without a leader may have been removed, and its list may be old.
        if (!status.ok() || !identity.ParseFromString(std::string(message)) || !identity.has_leader())
          return ask_next_server();
        const auto cluster = ClusterName::parse(identity.cluster_id() + "-" + identity.generation());
        cluster ? ask_for_members(endpoint, *cluster) : ask_next_server();
      });
}

void AddressLearner::ask_for_members(size_t endpoint, const ClusterName& cluster) {
  calls_.channel(endpoint).call(
      rpc::etcd::cluster::kMemberList.path, {}, kRefreshTimeout,
      [this, endpoint, cluster, token = calls_.token()](const net::GrpcStatus& status, ByteView message) {
        if (is_access_refusal(status)) return on_refused(endpoint, status, token);
        status.ok() ? on_members(endpoint, cluster, message) : ask_next_server();
      });
}

void AddressLearner::on_members(size_t endpoint, const ClusterName& cluster, ByteView message) {
  ranges::MemberListResponse list;
  const std::optional<ClusterName> chosen = ClusterName::parse(calls_.cluster_choice().header());
  if (!list.ParseFromString(std::string(message)) || list.header().cluster_id() != cluster.id ||
      (chosen && !chosen->matches(cluster))) {
    return ask_next_server();
  }
  std::vector<std::string> urls;
  for (const ranges::Member& member : list.members()) {
    if (!member.is_learner()) urls.insert(urls.end(), member.client_urls().begin(), member.client_urls().end());
  }
  ServerList& servers = calls_.servers();
  servers.learn(cluster, addresses_to_learn(urls, servers.given(), servers.at(endpoint)));
  first_endpoint_ = endpoint;
  has_logged_in_ = false;
  refresh_later();
}

// A client that only holds a lock makes no other call that would replace an expired token.
void AddressLearner::on_refused(size_t endpoint, const net::GrpcStatus& status, const std::string& token) {
  if (!calls_.may_login_help(status, token) || calls_.was_password_refused() || std::exchange(has_logged_in_, true))
    return rest();
  calls_.forget_token(token);
  calls_.log_in(endpoint, kRefreshTimeout, [this](const UnaryCaller::Answer& answer) {
    if (answer.status.ok()) return refresh_at(loop_.now());
    if (is_access_refusal(answer.status)) return rest();
    has_logged_in_ = false;
    refresh_later();
  });
}

}  // namespace conclave::client
