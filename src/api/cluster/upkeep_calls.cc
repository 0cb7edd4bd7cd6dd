#include "api/cluster/upkeep_calls.h"

#include <algorithm>
#include <string>

#include <fmt/format.h>

#include "api/call/call.h"
#include "api/cluster/members.h"
#include "conclave/v1/cluster.pb.h"

namespace conclave::api {
namespace {

constexpr std::chrono::milliseconds kPermitDurationDefault = std::chrono::minutes(30);
constexpr std::chrono::milliseconds kPermitWaitMax = std::chrono::minutes(1);
constexpr Duration kPermitRetryDelay = std::chrono::milliseconds(250);

// Checks the member on a current state.
template <class Request>
class UpkeepCall : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  void on_request(ByteView message) final {
    if (parse(message, request_)) read();
  }
  void on_state_readable() override {
    if (!context().replica().raft().membership().contains(member())) {
      fail(keyspace::ErrorId::kMemberNotFound);
    } else {
      on_member_found();
    }
  }
  virtual void on_member_found() = 0;

  [[nodiscard]] const Request& request() const { return request_; }
  [[nodiscard]] NodeId member() const { return NodeId(request_.id()); }

 private:
  Request request_;
};

class SetSpareCall final : public UpkeepCall<v1::SetSpareRequest> {
 public:
  using UpkeepCall::UpkeepCall;

 protected:
  void on_member_found() override {
    if (!context().replica().is_serving_replica(member()))
      return fail(keyspace::GrpcCode::kFailedPrecondition, "it is neither a replica nor a spare");
    const std::string key = node::replica_record_key(member());
    const LogIndex version = context().keyspace().system_record(key)->last_write_index;
    keyspace::InternalCommand command;
    command.guards.push_back({.kind = keyspace::Guard::Kind::kRecordVersion, .key = key, .number = version.value()});
    command.operations.push_back({.kind = keyspace::InternalOperation::Kind::kRecordPut,
                                  .key = key,
                                  .value = request().is_spare() ? node::kSpareRecordValue : node::kReplicaRecordValue});
    write(command);
  }
  void applied(const keyspace::Reply& reply) override {
    if (reply.error == keyspace::ErrorId::kNone) {
      answer({});
    } else if (reply.error == keyspace::ErrorId::kGuardFailed) {
      read();  // The member was changed or removed meanwhile.
    } else {
      fail(reply.error);
    }
  }
};

class CancelPermitCall final : public UpkeepCall<v1::CancelPermitRequest> {
 public:
  using UpkeepCall::UpkeepCall;

 protected:
  void on_member_found() override { change({.kind = node::MemberChangeKind::kCancelPermit, .id = member()}); }
  void on_member_change_done() override { answer({}); }
};

// Asks the leader repeatedly, until the member has its permit and does not lead.
class PermitStopCall final : public UpkeepCall<v1::PermitStopRequest>, public TimerTarget {
 public:
  using UpkeepCall::UpkeepCall;

  void on_timer(Instant) override {
    context().request_turn();
    ask();
  }

 protected:
  void on_member_found() override {
    const auto voters = static_cast<size_t>(
        std::ranges::count(context().replica().raft().membership().members(), MemberRole::kVoter, &Member::role));
    if (voters < node::kVotersForPermitMin) {
      return fail(keyspace::GrpcCode::kFailedPrecondition,
                  fmt::format("a permit to stop needs three voters, and the cluster has {}", voters));
    }
    if (request().duration_ms() > static_cast<uint64_t>(node::kPermitDurationMax.count()))
      return fail(keyspace::GrpcCode::kInvalidArgument, "a permit can be planned for at most 366 days");
    wait_until_ = context().now() + std::min(std::chrono::milliseconds(request().wait_ms()), kPermitWaitMax);
    ask();
  }
  void on_member_change_done() override {
    response_.set_has_permit(true);
    response_.clear_obstacles();
    // Only a grant by another leader shows that the remaining voters reach each other.
    const raft::Raft& raft = context().replica().raft();
    response_.set_may_stop(raft.term() == asked_in_ && raft.leader().is_set() && raft.leader() != member());
    respond_or_retry();
  }
  void refused(keyspace::ErrorId error) override {
    const bool is_not_now = error == keyspace::ErrorId::kUnhealthy || error == keyspace::ErrorId::kLearnerNotReady;
    response_.set_obstacles(describe_change_obstacles(context()));
    // An error would hide that an earlier attempt has got the permit.
    if (is_not_now || response_.has_permit()) {
      respond_or_retry();
    } else {
      fail(error);
    }
  }
  void on_closed() override {
    context().timers().stop(*this);
    UnaryCall::on_closed();
  }

 private:
  void ask() {
    asked_in_ = context().replica().raft().term();
    const std::chrono::milliseconds duration(request().duration_ms());
    change({.kind = node::MemberChangeKind::kPermitStop,
            .id = member(),
            .duration = duration.count() == 0 ? kPermitDurationDefault : duration});
  }
  void respond_or_retry() {
    const Instant retry_at = context().now() + kPermitRetryDelay;
    if (response_.may_stop() || retry_at > wait_until_) {
      answer(response_.SerializeAsString());
    } else {
      context().timers().set(*this, retry_at);
    }
  }

  Instant wait_until_{};
  Term asked_in_;
  v1::PermitStopResponse response_;
};

}  // namespace

constinit const Handler kSetSpareHandler = make_call<SetSpareCall>;
constinit const Handler kPermitStopHandler = make_call<PermitStopCall>;
constinit const Handler kCancelPermitHandler = make_call<CancelPermitCall>;

}  // namespace conclave::api
