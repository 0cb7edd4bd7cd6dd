#include "api/etcd/election.h"

#include <optional>
#include <utility>

#include "api/call/call.h"
#include "api/call/stream_call.h"
#include "api/etcd/claims.h"
#include "api/etcd/kv.h"
#include "base/assert.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "etcd/election.pb.h"
#include "etcd/rpc.pb.h"
#include "keyspace/commands/validate.h"
#include "keyspace/common/wire.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::GrpcCode;

// Extracts the single key of a RangeResponse and encodes it as field 2 of a LeaderResponse. Returns nullopt if there is
// no key.
std::optional<std::string> extract_leader_key(const std::string& message) {
  etcdserverpb::RangeResponse range;
  if (!range.ParseFromString(message) || range.kvs().empty()) return std::nullopt;
  return range.kvs(0).SerializeAsString();
}

class CampaignCall final : public Claims::Owner {
 public:
  CampaignCall(Context& context, Claims& claims, net::ServerCall& wire, const Method& method)
      : Owner(context, wire, method), claims_(claims) {}

  void on_claim_granted(const Claims::Grant& grant) override {
    v3electionpb::CampaignResponse response;
    v3electionpb::LeaderKey& leader = *response.mutable_leader();
    leader.set_name(name_);
    leader.set_key(std::string(grant.key));
    leader.set_rev(grant.create.value());
    leader.set_lease(grant.lease.value());
    answer(context().response(grant.revision) + response.SerializeAsString());
  }
  void on_claim_lost(bool lease_exists) override {
    if (lease_exists) {
      fail(GrpcCode::kUnknown, kNotElectionLeaderMessage);
    } else {
      fail(ErrorId::kLeaseNotFound);
    }
  }
  void on_claim_refused(ErrorId error) override { fail(error); }

 protected:
  void on_request(ByteView message) override {
    v3electionpb::CampaignRequest request;
    if (!parse(message, request)) return;
    name_ = request.name();
    claim_id_ = claims_.make({.name = name_,
                              .lease = LeaseId(request.lease()),
                              .value = std::move(*request.mutable_value()),
                              .replaces_value = true},
                             *this);
  }
  void on_cancelled() override { claims_.cancel(std::exchange(claim_id_, 0)); }

 private:
  Claims& claims_;
  Claims::Id claim_id_ = 0;
  std::string name_;
};

// The base of Proclaim and Resign, whose transactions take effect only while the leader's claim exists.
class LeaderTxnCall : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  void write_txn(const std::string& body) {
    std::string storage;
    ByteView canonical;
    const ErrorId error = keyspace::normalise(CommandKind::kTxn, body, storage, canonical);
    if (error != ErrorId::kNone) {
      fail(error);
    } else if (canonical.size() > kRequestBytesMax) {
      fail(ErrorId::kRequestTooLarge);
    } else {
      write({.kind = CommandKind::kTxn}, canonical);
    }
  }
};

class ProclaimCall final : public LeaderTxnCall {
 public:
  using LeaderTxnCall::LeaderTxnCall;

 protected:
  void on_request(ByteView message) override {
    v3electionpb::ProclaimRequest request;
    if (!parse(message, request)) return;
    if (!request.has_leader()) {
      fail(GrpcCode::kUnknown, kMissingLeaderKeyMessage);
      return;
    }
    const v3electionpb::LeaderKey& leader = request.leader();
    write_txn(
        coordination::encode_proclaim(leader.key(), Revision(leader.rev()), request.value(), LeaseId(leader.lease())));
  }
  void applied(const keyspace::Reply& reply) override {
    etcdserverpb::TxnResponse response;
    if (reply.error != ErrorId::kNone) {
      fail(reply.error);
    } else if (!response.ParseFromString(reply.body) || !response.succeeded()) {
      fail(GrpcCode::kUnknown, kNotElectionLeaderMessage);
    } else {
      answer(context().response(reply.revision));
    }
  }
};

class ResignCall final : public LeaderTxnCall {
 public:
  using LeaderTxnCall::LeaderTxnCall;

 protected:
  void on_request(ByteView message) override {
    v3electionpb::ResignRequest request;
    if (!parse(message, request)) return;
    if (!request.has_leader()) {
      fail(GrpcCode::kUnknown, kMissingLeaderKeyMessage);
      return;
    }
    write_txn(coordination::encode_release(request.leader().key(), Revision(request.leader().rev())));
  }
  // Resigning also succeeds if the caller is no longer the leader.
  void applied(const keyspace::Reply& reply) override {
    if (reply.error != ErrorId::kNone) {
      fail(reply.error);
    } else {
      answer(context().response(reply.revision));
    }
  }
};

class LeaderCall final : public UnaryCall, public RangeReadJob::Owner {
 public:
  LeaderCall(Context& context, net::ServerCall& wire, const Method& method)
      : UnaryCall(context, wire, method), range_job_(context, *this) {}

  void on_range(const std::string& range, Revision revision) override {
    const std::optional<std::string> key = extract_leader_key(range);
    if (!key) {
      fail(GrpcCode::kUnknown, kNoElectionLeaderMessage);
      return;
    }
    std::string response = context().response(revision);
    keyspace::append_message_field(response, 2, *key);
    answer(std::move(response));
  }
  void on_range_refused(ErrorId error) override { fail(error); }

 protected:
  void on_request(ByteView message) override {
    v3electionpb::LeaderRequest request;
    if (!parse(message, request)) return;
    prefix_ = coordination::claim_prefix(request.name());
    prefix_end_ = coordination::claim_prefix_end(prefix_);
    read();
  }
  void on_state_readable() override { range_job_.start(coordination::oldest_claim_request(prefix_, prefix_end_)); }
  void on_closed() override {
    range_job_.stop();
    UnaryCall::on_closed();
  }

 private:
  std::string prefix_;
  std::string prefix_end_;
  RangeReadJob range_job_;
};

// Streams each leader and each value that it proclaims. It finds the oldest claim, watches that key until it is
// deleted, and repeats. As in etcd, a slow client may miss short-lived leaders.
class ObserveCall final : public StreamCall, public StreamOwner, public KeyspaceListener, public RangeReadJob::Owner {
 public:
  ObserveCall(Context& context, net::ServerCall& wire, const Method& method)
      : StreamCall(context, wire, method), range_job_(context, *this) {
    context.keyspace_listeners().add(*this);
  }

  void on_admitted(ByteView message) override {
    if (!is_open() || !prefix_.empty()) return;
    v3electionpb::LeaderRequest request;
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      fail(ErrorId::kMalformed);
      return;
    }
    if (!add_watch()) return fail(ErrorId::kNamespaceWatches);
    prefix_ = coordination::claim_prefix(request.name());
    prefix_end_ = coordination::claim_prefix_end(prefix_);
    request_id_ = context().requests().register_waiter(*this);
    context().requests().read(request_id_);
  }
  void on_client_half_closed() override {
    if (is_open() && prefix_.empty()) fail(GrpcCode::kUnimplemented, "the call ended without a request");
  }
  void on_drained() override {
    if (is_open() && stream_) context().streams().wake(*this);
  }
  void on_ready(node::RequestId) override {
    request_id_ = 0;
    find_leader();
  }
  void on_refused(node::RequestId, ErrorId error) override {
    request_id_ = 0;
    fail(error);
  }
  void before_state_replaced() override {
    if (is_open()) fail(ErrorId::kLeaderChanged);
  }

  void on_range(const std::string& range, Revision revision) override {
    const std::optional<std::string> oldest = extract_leader_key(range);
    if (!oldest) {
      watch({}, revision);
      return;
    }
    if (!has_room_for_finished(oldest->size())) return fail(ErrorId::kTooManyRequests);
    context().accounts().charge_read_bytes(payer(), oldest->size());
    mvccpb::KeyValue leader;
    (void)leader.ParseFromString(*oldest);
    send_leader(*oldest, revision);
    watch(leader.key(), revision);
  }
  void on_range_refused(ErrorId error) override { fail(error); }

  keyspace::NamespaceId stream_payer() override { return payer(); }
  bool pump(uint32_t& units) override {
    keyspace::WatchResponse response;
    while (has_room()) {
      if (!stream_->next(units, response)) return stream_->has_more() && units == 0;
      // Handling the response can replace stream_ with a new watch.
      if (!handle_watch_response(response)) return false;
      if (units == 0) return stream_->has_more();
    }
    return false;  // on_drained() resumes sending
  }

 protected:
  void on_closed() override {
    context().requests().forget(std::exchange(request_id_, 0));
    range_job_.stop();
    unwatch();
    context().keyspace_listeners().remove(*this);
    StreamCall::on_closed();
  }

 private:
  // Finds the current leader. The local state is recent enough, because it includes every event seen so far.
  void find_leader() {
    unwatch();
    range_job_.start(coordination::oldest_claim_request(prefix_, prefix_end_));
  }

  // Watches for changes after `revision`: to the leader's key, or to all claims if `key` is empty.
  void watch(const std::string& key, Revision revision) {
    unwatch();
    leader_key_ = key;
    stream_.emplace(context().keyspace().watch_hub());
    context().streams().add(*stream_, *this);
    stream_->create({.key = leader_key_.empty() ? prefix_ : leader_key_,
                     .range_end = leader_key_.empty() ? prefix_end_ : std::string_view(),
                     .start_revision = revision.value() + 1});
  }

  void unwatch() {
    if (!stream_) return;
    context().streams().remove(*stream_);
    stream_.reset();
  }

  void send_leader(const std::string& key_value, Revision revision) {
    std::string response = context().response(revision);
    keyspace::append_message_field(response, 2, key_value);
    send_message(std::move(response));
  }

  // Returns false if the watch that produced the response has been closed.
  bool handle_watch_response(const keyspace::WatchResponse& response) {
    etcdserverpb::WatchResponse watched;
    ASSERT(watched.ParseFromString(response.body));
    if (watched.canceled()) {
      REACHED(observe_fell_behind_history);
      find_leader();
      return false;
    }
    for (const mvccpb::Event& event : watched.events()) {
      if (leader_key_.empty()) {
        if (event.type() != mvccpb::Event::PUT) continue;
        const Revision revision(event.kv().mod_revision());
        send_leader(event.kv().SerializeAsString(), revision);
        watch(event.kv().key(), revision);
        return false;
      }
      if (event.type() == mvccpb::Event::DELETE) {
        find_leader();
        return false;
      }
      send_leader(event.kv().SerializeAsString(), response.revision);
    }
    return true;
  }

  RangeReadJob range_job_;
  node::RequestId request_id_ = 0;
  std::string prefix_;
  std::string prefix_end_;
  std::string leader_key_;  // the leader's key; empty if there is no leader
  std::optional<keyspace::WatchStream> stream_;
};

}  // namespace

constinit const Handler kCampaignHandler = make_call_with<CampaignCall, Claims>;
constinit const Handler kProclaimHandler = make_call<ProclaimCall>;
constinit const Handler kLeaderHandler = make_call<LeaderCall>;
constinit const Handler kObserveHandler = make_call<ObserveCall>;
constinit const Handler kResignHandler = make_call<ResignCall>;

}  // namespace conclave::api
