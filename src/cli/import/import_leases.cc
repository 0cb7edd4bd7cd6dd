#include "cli/import/import_leases.h"

#include <algorithm>
#include <utility>

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

constexpr Duration kRenewalPollInterval = 100ms;
constexpr Duration kRenewalTimeout = 2s;
// Leases are granted in batches, so that early batches are already being renewed while later ones are copied.
constexpr size_t kGrantBatchSize = 256;
// The TTL for the copy of a lease that has already ended at the source. A key with such a lease may still arrive, and
// needs the lease to exist until the key's deletion arrives too.
constexpr int64_t kEndedLeaseTtlSeconds = 5;
// Renewals are scheduled as if no TTL were longer than this, which also keeps Duration from overflowing.
constexpr int64_t kRenewalTtlSecondsMax = 86'400;

template <class Request, class Ids>
std::vector<std::string> requests_for(const Ids& ids) {
  std::vector<std::string> requests;
  for (const int64_t id : ids) {
    Request request;
    request.set_id(id);
    requests.push_back(request.SerializeAsString());
  }
  return requests;
}

}  // namespace

ImportLeases::ImportLeases(ImportConnection& source, ImportConnection& destination)
    : source_(source), destination_(destination) {
  std::vector<Endpoint> endpoints;
  endpoints.reserve(destination.endpoints().size());
  for (size_t i = 0; i < destination.endpoints().size(); ++i) endpoints.push_back(destination.endpoints().at(i));
  renewal_thread_ = std::thread(&ImportLeases::keep_alive, this, std::move(endpoints));
}

ImportLeases::~ImportLeases() {
  {
    const std::lock_guard lock(mutex_);
    is_stopping_ = true;
  }
  stopping_.notify_all();
  renewal_thread_.join();
}

Outcome<std::map<int64_t, int64_t>> ImportLeases::ttls_at_source(const std::vector<int64_t>& ids) {
  ASSIGN_OR_RETURN(const auto answers, source_.call_all(rpc::etcd::lease::kLeaseTimeToLive.path,
                                                        requests_for<etcdserverpb::LeaseTimeToLiveRequest>(ids),
                                                        net::grpc_code::kNotFound));
  std::map<int64_t, int64_t> ttls;
  for (size_t i = 0; i < ids.size(); ++i) {
    etcdserverpb::LeaseTimeToLiveResponse response;
    if (answers[i].status.ok() && !response.ParseFromString(answers[i].message)) {
      return std::unexpected(source_.endpoints().unparsable_response_failure(answers[i].endpoint));
    }
    ttls[ids[i]] = response.grantedttl();
  }
  return ttls;
}

Outcome<> ImportLeases::copy(const std::set<int64_t>& ids) {
  std::vector<int64_t> missing;
  {
    const std::lock_guard lock(mutex_);
    for (const int64_t id : ids) {
      ended_at_source_.erase(id);  // The id may have been reused. If not, refresh_from_source() adds it back.
      if (id != 0 && !copies_.contains(id)) missing.push_back(id);
    }
  }
  while (!missing.empty()) {
    const size_t rest = missing.size() - std::min(missing.size(), kGrantBatchSize);
    ASSIGN_OR_RETURN(auto ttls, ttls_at_source({missing.begin() + static_cast<ptrdiff_t>(rest), missing.end()}));
    missing.resize(rest);
    std::vector<std::string> grants;
    for (auto& [id, seconds] : ttls) {
      if (seconds <= 0) seconds = kEndedLeaseTtlSeconds;
      etcdserverpb::LeaseGrantRequest grant;
      grant.set_id(id);
      grant.set_ttl(seconds);
      grants.push_back(grant.SerializeAsString());
    }
    const Instant sent = source_.console().now();
    // Accept FAILED_PRECONDITION, which a retried grant gets because the lease already exists.
    RETURN_IF_ERROR(
        destination_.call_all(rpc::etcd::lease::kLeaseGrant.path, grants, net::grpc_code::kFailedPrecondition));
    const std::lock_guard lock(mutex_);
    for (const auto& [id, seconds] : ttls) {
      const Duration ttl = std::chrono::seconds(std::min(seconds, kRenewalTtlSecondsMax));
      copies_[id] = {.ttl = ttl, .renew_at = sent + ttl / 4};
    }
  }
  return {};
}

Outcome<> ImportLeases::refresh_from_source() {
  ASSIGN_OR_RETURN(const std::set<int64_t> listed, source_.leases());
  RETURN_IF_ERROR(copy(listed));
  std::vector<int64_t> unlisted = leases_due_by(kNever);
  std::erase_if(unlisted, [&](int64_t id) { return listed.contains(id); });
  // Confirm by their TTLs that the unlisted leases have ended. The list comes from one member, which may lag, but TTLs
  // come from the leader.
  ASSIGN_OR_RETURN(const auto ttls, ttls_at_source(unlisted));
  for (const auto& [id, seconds] : ttls) {
    if (seconds <= 0) ended_at_source_.insert(id);
  }
  return {};
}

Outcome<> ImportLeases::revoke(const std::set<int64_t>& ids) {
  {
    const std::lock_guard lock(mutex_);
    for (const int64_t id : ids) copies_.erase(id);
  }
  RETURN_IF_ERROR(destination_.call_all(rpc::etcd::lease::kLeaseRevoke.path,
                                        requests_for<etcdserverpb::LeaseRevokeRequest>(ids),
                                        net::grpc_code::kNotFound));
  return {};
}

Outcome<> ImportLeases::revoke_ended() {
  return revoke(std::exchange(ended_at_source_, {}));
}

Outcome<> ImportLeases::revoke_all() {
  ASSIGN_OR_RETURN(const std::set<int64_t> ids, destination_.leases());
  return revoke(ids);
}

Outcome<> ImportLeases::renew_all() {
  const std::vector<int64_t> ids = leases_due_by(kNever);
  const Instant sent = source_.console().now();
  ASSIGN_OR_RETURN(const auto answers, destination_.call_all(rpc::etcd::lease::kLeaseKeepAlive.path,
                                                             requests_for<etcdserverpb::LeaseKeepAliveRequest>(ids)));
  record_renewals(ids, answers, sent);
  return check_none_expired();
}

Outcome<> ImportLeases::check_none_expired() {
  const std::lock_guard lock(mutex_);
  if (!std::exchange(has_expired_copy_, false)) return {};
  return failed(kLost, "a copied lease has ended at the destination before it could be renewed");
}

size_t ImportLeases::count() {
  const std::lock_guard lock(mutex_);
  return copies_.size();
}

std::vector<int64_t> ImportLeases::leases_due_by(Instant time) {
  const std::lock_guard lock(mutex_);
  std::vector<int64_t> ids;
  for (const auto& [id, lease] : copies_) {
    if (lease.renew_at <= time) ids.push_back(id);
  }
  return ids;
}

void ImportLeases::record_renewals(const std::vector<int64_t>& ids, const std::vector<Answer>& answers, Instant sent) {
  const std::lock_guard lock(mutex_);
  for (size_t i = 0; i < ids.size(); ++i) {
    const auto found = copies_.find(ids[i]);
    etcdserverpb::LeaseKeepAliveResponse response;
    if (found == copies_.end() || !answers[i].status.ok() || !response.ParseFromString(answers[i].message)) continue;
    if (response.ttl() > 0) {
      found->second.renew_at = sent + found->second.ttl / 4;
    } else {
      copies_.erase(found);
      has_expired_copy_ = true;
    }
  }
}

void ImportLeases::keep_alive(std::vector<Endpoint> endpoints) {
  // Use a separate connection, so that renewals do not queue behind large values.
  Endpoints destination(std::move(endpoints));
  while (true) {
    const Instant now = destination.clock().now();
    const std::vector<int64_t> ids = leases_due_by(now);
    const auto requests = requests_for<etcdserverpb::LeaseKeepAliveRequest>(ids);
    record_renewals(ids, destination.call_many(rpc::etcd::lease::kLeaseKeepAlive.path, requests, kRenewalTimeout), now);
    std::unique_lock lock(mutex_);
    if (stopping_.wait_for(lock, kRenewalPollInterval, [this] { return is_stopping_; })) return;
  }
}

}  // namespace conclave::cli
