#include "api/etcd/lease.h"

#include <algorithm>
#include <deque>
#include <functional>
#include <queue>
#include <utility>

#include "api/call/call.h"
#include "api/call/sliced_call.h"
#include "api/call/stream_call.h"
#include "base/assert.h"
#include "base/mark.h"
#include "coordination/common/retired_sessions.h"
#include "etcd/rpc.pb.h"
#include "keyspace/commands/validate.h"
#include "keyspace/common/wire.h"
#include "keyspace/tables/clearance.h"
#include "node/replica.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;

// Detects the leases that the cluster uses as timers. Clients must not renew or revoke them: that would alter a delay.
bool is_internal_lease(const keyspace::Keyspace& keyspace, LeaseId id) {
  const keyspace::Lease* const lease = keyspace.tables().visible_lease(id);
  return lease != nullptr &&
         (keyspace::is_cluster_lease(*lease) || lease->records.contains(coordination::kGrantPauseRecordKey));
}

class GrantCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  void on_request(ByteView message) override {
    std::string storage;
    ByteView canonical;
    ErrorId error = keyspace::normalise(CommandKind::kLeaseGrant, message, storage, canonical);
    keyspace::LeaseGrantRequest request;
    if (error == ErrorId::kNone) error = keyspace::parse(canonical, request);
    if (error != ErrorId::kNone) {
      fail(error);
      return;
    }
    const int64_t seconds = std::max(request.ttl_seconds, context().ttl_seconds_min());
    const LeaseId lease = request.id != 0 ? LeaseId(request.id) : context().choose_lease_id();
    write({.kind = CommandKind::kLeaseGrant, .lease = lease, .ttl_ms = seconds * 1000}, canonical);
  }
  void applied(const keyspace::Reply& reply) override {
    if (reply.error != ErrorId::kNone) {
      fail(reply.error);
    } else {
      answer(context().response(reply.revision, reply.body));
    }
  }
};

class RevokeCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  void on_request(ByteView message) override {
    std::string storage;
    ByteView canonical;
    ErrorId error = keyspace::normalise(CommandKind::kLeaseRevoke, message, storage, canonical);
    keyspace::LeaseRevokeRequest request;
    if (error == ErrorId::kNone) error = keyspace::parse(canonical, request);
    if (error == ErrorId::kNone && is_internal_lease(context().keyspace(), LeaseId(request.id)))
      error = ErrorId::kLeaseNotFound;
    if (error != ErrorId::kNone) {
      fail(error);
    } else {
      write({.kind = CommandKind::kLeaseRevoke}, canonical);
    }
  }
  void applied(const keyspace::Reply& reply) override {
    if (reply.error != ErrorId::kNone) {
      fail(reply.error);
    } else {
      answer(context().response(reply.revision, reply.body));
    }
  }
};

// Sends one response per request, in request order, even if the renewals complete out of order.
//
// Unlike other streams, it goes on after a sign-out or a new password. It shows no data, and jetcd and npm's etcd3
// would open the next one with their old token until the lease has expired.
class KeepAliveCall final : public StreamCall {
 public:
  using StreamCall::StreamCall;

  void on_admitted(ByteView message) override {
    if (!is_open()) return;
    etcdserverpb::LeaseKeepAliveRequest request;
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      fail(ErrorId::kMalformed);
      return;
    }
    if (pending_renewals_.size() + unsent_renewals_.size() >= kKeepAlivesWaitingMax) {
      REACHED(keep_alives_refused);
      fail(ErrorId::kTooManyRequests);
      return;
    }
    confirm_login();
    const LeaseId lease(request.id());
    const node::RequestId request_id = context().requests().register_waiter(*this);
    pending_renewals_.push_back(
        {.request_id = request_id, .lease = lease, .revision = context().keyspace().revision()});
    if (is_internal_lease(context().keyspace(), lease)) {
      context().requests().forget(request_id);
      constexpr int64_t kNoTimeLeft[] = {0};
      return on_keep_alive_done(request_id, kNoTimeLeft);
    }
    context().requests().keep_alive(request_id, {lease});
  }
  void on_client_half_closed() override {
    half_closed_ = true;
    if (is_open()) send_answers();
  }
  // Called when a slow client has caught up.
  void on_drained() override {
    if (is_open()) send_answers();
  }
  void on_keep_alive_done(node::RequestId request_id, std::span<const int64_t> ttl_ms) override {
    // The linear search is cheap, because the oldest request nearly always completes first.
    const auto found = std::ranges::find(pending_renewals_, request_id, &PendingRenewal::request_id);
    ASSERT(found != pending_renewals_.end());
    found->request_id = 0;
    found->ttl_ms = ttl_ms.front();
    while (!pending_renewals_.empty() && pending_renewals_.front().request_id == 0) {
      unsent_renewals_.push_back(pending_renewals_.front());
      pending_renewals_.pop_front();
    }
    send_answers();
  }
  void on_ready(node::RequestId) override {
    confirmation_id_ = 0;
    if (check_caller().rights() != nullptr) caller().kind = Caller::Kind::kVerifiedUser;
  }
  void on_refused(node::RequestId request_id, ErrorId error) override {
    if (request_id == confirmation_id_) {
      confirmation_id_ = 0;  // The next renewal starts another read round.
      return;
    }
    const auto found = std::ranges::find(pending_renewals_, request_id, &PendingRenewal::request_id);
    ASSERT(found != pending_renewals_.end());
    found->request_id = 0;
    fail(error);
  }

 protected:
  // The stream ends with its user. The right to a lease is checked when each keep-alive arrives.
  bool is_still_authorized() override {
    return caller().kind != Caller::Kind::kVerifiedUser || check_caller().require_valid_credentials().allows();
  }
  void on_closed() override {
    context().requests().forget(std::exchange(confirmation_id_, 0));
    for (const PendingRenewal& waiting : pending_renewals_) context().requests().forget(waiting.request_id);
    pending_renewals_.clear();
    unsent_renewals_.clear();
    StreamCall::on_closed();
  }

 private:
  // Starts the read round after which the stream belongs to the user and no longer to the login. Without the round, a
  // revoked token could open a lasting stream at a server that lags.
  void confirm_login() {
    if (caller().kind != Caller::Kind::kVerifiedLogin || confirmation_id_ != 0) return;
    confirmation_id_ = context().requests().register_waiter(*this);
    context().requests().read(confirmation_id_);
  }

  // Sends completed responses until the connection is full.
  void send_answers() {
    while (!unsent_renewals_.empty() && wire().queued_bytes() < kStreamBytesQueuedMax) {
      const PendingRenewal& first = unsent_renewals_.front();
      std::string message = context().response(first.revision);
      keyspace::append_int64_field(message, 2, first.lease.value());
      keyspace::append_int64_field(message, 3, first.ttl_ms / 1000);
      unsent_renewals_.pop_front();
      send_message(std::move(message));
    }
    if (half_closed_ && pending_renewals_.empty() && unsent_renewals_.empty()) finish({});
  }

  struct PendingRenewal {
    node::RequestId request_id = 0;  // zero once the renewal has completed
    LeaseId lease;
    // The revision at which the keep-alive arrived. A later revision could be one at which the lease is already
    // revoked.
    Revision revision;
    int64_t ttl_ms = 0;
  };
  std::deque<PendingRenewal> pending_renewals_;
  std::deque<PendingRenewal> unsent_renewals_;  // completed renewals, in request order
  node::RequestId confirmation_id_ = 0;
  bool half_closed_ = false;
};

// A lease's keys are listed in slices, so a long list is not a consistent snapshot.
class TimeToLiveCall final : public SlicedCall {
 public:
  using SlicedCall::SlicedCall;

  bool build(uint32_t& units) override {
    // The lease may have gained keys since the last slice.
    if (const access::Check check = recheck_access(); !check.allows()) {
      deny(check);
      return true;
    }
    while (units > 0) {
      const std::vector<std::string> keys = context().keyspace().lease_keys(lease_, scan_from_, kLeasesPerStep);
      for (const std::string& key : keys) keyspace::append_message_field(body_, 5, key);
      units -= std::min(units, static_cast<uint32_t>(keys.size()) + 1);
      if (body_.size() > need_.bytes) {
        need_ = {.bytes = 2 * body_.size(), .is_large = true};
        if (!try_reserve(need_)) return begin_again();
      }
      if (keys.size() < kLeasesPerStep) {
        answer(context().response(context().keyspace().revision(), body_));
        return true;
      }
      scan_from_ = keys.back() + '\0';
    }
    return false;
  }

 protected:
  void on_request(ByteView message) override {
    etcdserverpb::LeaseTimeToLiveRequest request;
    if (!parse(message, request)) return;
    lease_ = LeaseId(request.id());
    with_keys_ = request.keys();
    read();
  }
  void on_state_readable() override {
    if (context().keyspace().lease(lease_) && !is_internal_lease(context().keyspace(), lease_)) {
      // Only the leader knows the remaining time.
      request_lease_ttl(lease_);
    } else {
      answer_without_lease();
    }
  }
  void on_lease_ttl(int64_t left_ms) override {
    const std::optional<keyspace::LeaseInfo> lease = context().keyspace().lease(lease_);
    if (!lease) {
      answer_without_lease();
      return;
    }
    // The remaining time is zero if the lease's expiry has already been proposed.
    keyspace::append_int64_field(body_, 2, lease_.value());
    keyspace::append_int64_field(body_, 3, left_ms / 1000);
    keyspace::append_int64_field(body_, 4, lease->ttl_ms / 1000);
    bytes_before_keys_ = body_.size();
    if (with_keys_) {
      start_slices();
    } else {
      answer(context().response(context().keyspace().revision(), body_));
    }
  }

 private:
  [[nodiscard]] net::AnswerHold::Need need() const override { return need_; }
  // The list has outgrown its room, and must wait for more with empty hands.
  bool begin_again() {
    body_.resize(bytes_before_keys_);
    body_.shrink_to_fit();
    scan_from_.clear();
    return false;
  }
  void answer_without_lease() {
    keyspace::append_int64_field(body_, 2, lease_.value());
    keyspace::append_int64_field(body_, 3, -1);
    answer(context().response(context().keyspace().revision(), body_));
  }

  LeaseId lease_;
  bool with_keys_ = false;
  net::AnswerHold::Need need_{.bytes = kPageReservationBytes};
  size_t bytes_before_keys_ = 0;
  std::string scan_from_;
  std::string body_;
};

// Lists leases by expiry time, as etcd does. Only the leader knows those times, so a follower lists them by id.
class LeasesCall final : public SlicedCall {
 public:
  using SlicedCall::SlicedCall;

  bool build(uint32_t& units) override {
    access::Check check = check_caller();
    while (units > 0 && !has_scanned_all_) {
      const std::vector<keyspace::LeaseInfo> leases = context().keyspace().leases(last_scanned_lease_, kLeasesPerStep);
      for (const keyspace::LeaseInfo& lease : leases) {
        const keyspace::Lease& whole = *context().keyspace().tables().visible_lease(lease.id);
        if (is_internal_lease(context().keyspace(), lease.id) || check.is_hidden(whole)) continue;
        if (!check.require_list_lease(whole).allows()) {
          deny(check);
          return true;
        }
        // A lease whose expiry has been proposed has no time left.
        expiries_.emplace(context().replica().lease_clock().remaining_ms(lease.id, started_at_).value_or(0), lease.id);
      }
      units -= std::min(units, static_cast<uint32_t>(leases.size()) + 1);
      has_scanned_all_ = leases.size() < kLeasesPerStep;
      if (!has_scanned_all_) last_scanned_lease_ = leases.back().id;
    }
    std::string status;
    for (; units > 0 && !expiries_.empty(); --units) {
      status.clear();
      keyspace::append_int64_field(status, 1, expiries_.top().second.value());
      keyspace::append_message_field(body_, 2, status);
      expiries_.pop();
    }
    if (!has_scanned_all_ || !expiries_.empty()) return false;
    answer(context().response(context().keyspace().revision(), body_));
    return true;
  }

 protected:
  [[nodiscard]] net::AnswerHold::Need need() const override { return {.bytes = bytes_at_most_}; }
  void on_request(ByteView) override { read(); }
  void on_state_readable() override {
    started_at_ = context().now();
    // Each lease is first in the queue and then in the answer.
    bytes_at_most_ = 2 * sizeof(LeaseExpiry) * context().keyspace().tables().leases().size();
    start_slices();
  }

 private:
  using LeaseExpiry =
      std::pair<int64_t, LeaseId>;  // a lease's remaining milliseconds at the start of the call, and its id
  Instant started_at_{};
  size_t bytes_at_most_ = 0;
  LeaseId last_scanned_lease_{INT64_MIN};
  bool has_scanned_all_ = false;
  std::priority_queue<LeaseExpiry, std::vector<LeaseExpiry>, std::greater<>> expiries_;
  std::string body_;
};

}  // namespace

constinit const Handler kLeaseGrantHandler = make_call<GrantCall>;
constinit const Handler kLeaseRevokeHandler = make_call<RevokeCall>;
constinit const Handler kLeaseKeepAliveHandler = make_call<KeepAliveCall>;
constinit const Handler kLeaseTimeToLiveHandler = make_call<TimeToLiveCall>;
constinit const Handler kLeaseLeasesHandler = make_call<LeasesCall>;

}  // namespace conclave::api
