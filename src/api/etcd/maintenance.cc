#include "api/etcd/maintenance.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "api/call/call.h"
#include "base/assert.h"
#include "etcd/rpc.pb.h"
#include "keyspace/common/digest.h"
#include "keyspace/common/wire.h"
#include "node/replica.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;
using keyspace::GrpcCode;

// A leadership transfer takes one or two round trips, and Raft abandons it after two timeouts at most.
constexpr int kTransferElectionTimeouts = 3;

// Reports this server's local status, so it works without a leader.
class StatusCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  void on_request(ByteView) override {
    const raft::Status status = context().replica().raft().status();
    const keyspace::Store& store = context().keyspace().store();
    etcdserverpb::StatusResponse response;
    response.set_version(context().options().version);
    response.set_dbsize(static_cast<int64_t>(store.used_bytes()));
    // Like etcd's, this size includes uncompacted history. It equals dbSize, because there is nothing to defragment.
    response.set_dbsizeinuse(static_cast<int64_t>(store.used_bytes()));
    response.set_dbsizequota(static_cast<int64_t>(context().alarms().quota_bytes()));
    response.set_leader(status.leader.value());
    response.set_raftindex(status.commit.value());
    response.set_raftterm(status.term.value());
    response.set_raftappliedindex(context().replica().applied().value());
    response.set_islearner(!status.voter);
    response.set_storageversion(context().options().cluster_version());
    (void)response.mutable_downgradeinfo();  // etcd always includes this field
    if (!status.leader.is_set()) response.add_errors(std::string(error_text(ErrorId::kNoLeader)));
    // The format matches how etcd prints an AlarmMember.
    for (const Alarm& alarm : context().alarms().active()) {
      response.add_errors(fmt::format("memberID:{} alarm:{} ", alarm.member.value(), to_string(alarm.kind)));
    }
    answer(context().response() + response.SerializeAsString());
  }
};

// Lists the alarms, or activates or deactivates one by writing its record.
class AlarmCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  void on_request(ByteView message) override {
    if (!parse(message, request_)) return;
    if (!etcdserverpb::AlarmRequest::AlarmAction_IsValid(request_.action()) ||
        !etcdserverpb::AlarmType_IsValid(request_.alarm())) {
      fail(GrpcCode::kInvalidArgument, "unknown alarm type or action");
      return;
    }
    read();
  }
  void on_state_readable() override {
    const bool some = request_.alarm() != etcdserverpb::NONE;
    if (request_.action() == etcdserverpb::AlarmRequest::GET) {
      respond([&](const Alarm& alarm) { return !some || alarm.kind == requested_alarm_kind(); });
      return;
    }
    // Refuse unknown members, so that alarm records cannot accumulate without limit.
    const NodeId member(request_.memberid());
    const bool raises = request_.action() == etcdserverpb::AlarmRequest::ACTIVATE;
    if (raises && member.is_set() && !context().replica().raft().membership().contains(member)) {
      fail(ErrorId::kMemberNotFound);
      return;
    }
    if (!some || (!raises && !is_alarm_active())) {
      answer(context().response());
      return;
    }
    if (raises && is_alarm_active()) {
      respond([this](const Alarm& alarm) { return matches_request(alarm); });
      return;
    }
    alarm_record_key_ = alarm_record_key(requested_alarm_kind(), member);
    keyspace::InternalCommand command;
    if (raises) {
      command.operations.push_back(
          {.kind = keyspace::InternalOperation::Kind::kRecordPut, .key = alarm_record_key_, .value = kRaisedByClient});
    } else {
      command.operations.push_back(
          {.kind = keyspace::InternalOperation::Kind::kRecordDelete, .key = alarm_record_key_});
    }
    write(command);
  }
  void applied(const keyspace::Reply& reply) override {
    if (reply.error != ErrorId::kNone) {
      fail(reply.error);
      return;
    }
    etcdserverpb::AlarmResponse response;
    etcdserverpb::AlarmMember& changed = *response.add_alarms();
    changed.set_memberid(request_.memberid());
    changed.set_alarm(request_.alarm());
    answer(context().response() + response.SerializeAsString());
  }

 private:
  // Call this only if the request's alarm type is not NONE.
  [[nodiscard]] AlarmKind requested_alarm_kind() const {
    return request_.alarm() == etcdserverpb::CORRUPT ? AlarmKind::kCorrupt : AlarmKind::kNoSpace;
  }
  [[nodiscard]] bool matches_request(const Alarm& alarm) const {
    return alarm.kind == requested_alarm_kind() && alarm.member.value() == request_.memberid();
  }
  [[nodiscard]] bool is_alarm_active() {
    return std::ranges::any_of(context().alarms().active(),
                               [this](const Alarm& alarm) { return matches_request(alarm); });
  }
  template <class Predicate>
  void respond(Predicate wanted) {
    etcdserverpb::AlarmResponse response;
    for (const Alarm& alarm : context().alarms().active()) {
      if (!wanted(alarm)) continue;
      etcdserverpb::AlarmMember& member = *response.add_alarms();
      member.set_memberid(alarm.member.value());
      member.set_alarm(alarm.kind == AlarmKind::kCorrupt ? etcdserverpb::CORRUPT : etcdserverpb::NOSPACE);
    }
    answer(context().response() + response.SerializeAsString());
  }

  etcdserverpb::AlarmRequest request_;
  std::string alarm_record_key_;
};

// Defragment does nothing, because the data is in memory and there is no database file to shrink.
class DefragmentCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  // Like etcd, respond without a header.
  void on_request(ByteView) override { answer(std::string()); }
};

uint32_t fold_to_32_bits(uint64_t digest) {
  return static_cast<uint32_t>(digest ^ (digest >> 32));
}

// Hashes the whole state. Replicas at the same log index return the same hash, which differs from etcd's.
class HashCall final : public UnaryCall, public Job {
 public:
  using UnaryCall::UnaryCall;
  bool run(uint32_t&) override {
    keyspace::Keyspace& keyspace = context().keyspace();
    if (keyspace.is_busy()) return false;
    etcdserverpb::HashResponse response;
    response.set_hash(fold_to_32_bits(keyspace.digest()));
    answer(context().response() + response.SerializeAsString());
    return true;
  }
  [[nodiscard]] bool allows_low_priority() const override { return false; }

 protected:
  void on_request(ByteView) override {
    uint32_t units = 0;
    if (!run(units)) context().jobs().start(*this);
  }
  void on_closed() override {
    context().jobs().stop(*this);
    UnaryCall::on_closed();
  }
};

// Hashes the keys that are visible at one revision, in slices. Compaction does not change the result.
class HashKvCall final : public UnaryCall, public Job, public KeyspaceListener {
 public:
  using UnaryCall::UnaryCall;
  bool run(uint32_t& units) override {
    keyspace::Keyspace& keyspace = context().keyspace();
    if (!is_revision_pinned_) {
      if (keyspace.is_busy()) return false;
      const int64_t current = keyspace.revision().value();
      if (revision_ > current) {
        fail(ErrorId::kFutureRevision);
        return true;
      }
      if (revision_ > 0 && revision_ < keyspace.compacted_revision()) {
        fail(ErrorId::kCompacted);
        return true;
      }
      if (revision_ <= 0) revision_ = current;
      compact_revision_ = keyspace.compacted_revision();
      keyspace.store().pin(revision_);
      is_revision_pinned_ = true;
      context().keyspace_listeners().add(*this);
    }
    const keyspace::KeyTree& tree = keyspace.store().tree();
    keyspace::KeyTree::Position at = tree.lower_bound(next_key_);
    for (; !at.is_end() && units > 0; keyspace::KeyTree::advance(at)) {
      const keyspace::Key* key = keyspace::KeyTree::key_at(at);
      const keyspace::Version* version = keyspace::Store::version_at_revision(key, revision_);
      if (version != nullptr) add(*key, *version);
      units -= std::min<uint32_t>(units, 1 + (version != nullptr ? version->value_size / 4096 : 0));
    }
    if (!at.is_end()) {
      next_key_.assign(keyspace::KeyTree::key_at(at)->bytes());
      return false;
    }
    etcdserverpb::HashKVResponse response;
    response.set_hash(fold_to_32_bits(hash_));
    response.set_compact_revision(compact_revision_);
    response.set_hash_revision(revision_);
    answer(context().response() + response.SerializeAsString());
    return true;
  }
  void before_state_replaced() override { fail(ErrorId::kLeaderChanged); }

 protected:
  void on_request(ByteView message) override {
    etcdserverpb::HashKVRequest request;
    if (!parse(message, request)) return;
    revision_ = request.revision();
    context().jobs().run_or_start(*this, payer());
  }
  void on_closed() override {
    if (std::exchange(is_revision_pinned_, false)) {
      context().keyspace().store().unpin(revision_);
      context().keyspace_listeners().remove(*this);
    }
    context().jobs().stop(*this);
    UnaryCall::on_closed();
  }

 private:
  void add(const keyspace::Key& key, const keyspace::Version& version) {
    for (const int64_t number : {version.create, version.mod, version.version, version.lease()}) {
      hash_ = keyspace::mix(hash_, static_cast<uint64_t>(number));
    }
    hash_ = keyspace::hash_bytes(version.value(), keyspace::hash_bytes(key.bytes(), hash_));
  }

  int64_t revision_ = 0;
  int64_t compact_revision_ = 0;
  std::string next_key_;
  uint64_t hash_ = 0;
  bool is_revision_pinned_ = false;
};

// Responds once the target is the leader. The transfer starts from a timer, so that Raft never sees a time later than
// that of the event loop's turn.
class MoveLeaderCall final : public UnaryCall, public TimerTarget, public RoleListener {
 public:
  using UnaryCall::UnaryCall;

  void on_timer(Instant now) override {
    if (has_request_) {
      fail(ErrorId::kTimeout);
      return;
    }
    has_request_ = true;
    context().request_turn();
    switch (context().mutable_replica().transfer(now, target_)) {
      case raft::Refusal::kNone:
      case raft::Refusal::kTransferring:  // a transfer is already in progress; wait and see who becomes the leader
        break;
      case raft::Refusal::kNotLeader:
        fail(ErrorId::kNotLeader);
        return;
      default:
        fail(ErrorId::kBadTransferee);
        return;
    }
    const Duration transfer_timeout = kTransferElectionTimeouts * context().replica().raft().transfer_timeout();
    if (is_open()) context().timers().set(*this, now + transfer_timeout);
  }
  void on_role_changed() override {
    if (context().role().status().leader == target_) answer(std::string());
  }

 protected:
  void on_request(ByteView message) override {
    etcdserverpb::MoveLeaderRequest request;
    if (!parse(message, request)) return;
    target_ = NodeId(request.targetid());
    const Member* member = context().replica().raft().membership().find(target_);
    if (!context().role().is_leader()) {
      fail(ErrorId::kNotLeader);
    } else if (member == nullptr || member->role != MemberRole::kVoter) {
      fail(ErrorId::kBadTransferee);
    } else if (target_ == context().options().self) {
      answer(std::string());
    } else {
      context().role().listeners().add(*this);
      context().timers().set(*this, context().now());
    }
  }
  void on_closed() override {
    context().role().listeners().remove(*this);
    context().timers().stop(*this);
    UnaryCall::on_closed();
  }

 private:
  NodeId target_;
  bool has_request_ = false;
};

// The feature level is never lowered, so this call validates its request but never starts a downgrade.
class DowngradeCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  void on_request(ByteView message) override {
    etcdserverpb::DowngradeRequest request;
    if (!parse(message, request)) return;
    if (request.action() == etcdserverpb::DowngradeRequest::CANCEL) {
      fail(ErrorId::kNoDowngrade);
      return;
    }
    const std::optional<Version> own = parse_version(context().options().version);
    const std::optional<Version> target = parse_version(request.version());
    if (!own) {
      fail(ErrorId::kClusterVersionNotFound);
    } else if (!target) {
      fail(ErrorId::kWrongDowngradeFormat);
    } else if (target->major != own->major || target->minor + 1 != own->minor) {
      fail(ErrorId::kInvalidDowngradeTarget);
    } else if (request.action() == etcdserverpb::DowngradeRequest::VALIDATE) {
      etcdserverpb::DowngradeResponse response;
      response.set_version(context().options().cluster_version());
      answer(context().response() + response.SerializeAsString());
    } else {
      fail(GrpcCode::kUnimplemented, "downgrades are not supported");
    }
  }

 private:
  struct Version {
    uint64_t major = 0;
    uint64_t minor = 0;
  };
  // Accepts versions such as "3.6" and "3.6.0".
  static std::optional<Version> parse_version(std::string_view text) {
    std::array<uint32_t, 3> parts{};
    size_t count = 0;
    const char* at = text.data();
    const char* const end = at + text.size();
    for (;; ++at) {
      if (count == parts.size()) return std::nullopt;
      const auto [next, error] = std::from_chars(at, end, parts[count++]);
      if (error != std::errc()) return std::nullopt;
      at = next;
      if (at == end) break;
      if (*at != '.') return std::nullopt;
    }
    if (count < 2) return std::nullopt;
    return Version{.major = parts[0], .minor = parts[1]};
  }
};

}  // namespace

constinit const Handler kAlarmHandler = make_call<AlarmCall>;
constinit const Handler kStatusHandler = make_call<StatusCall>;
constinit const Handler kDefragmentHandler = make_call<DefragmentCall>;
constinit const Handler kHashHandler = make_call<HashCall>;
constinit const Handler kHashKvHandler = make_call<HashKvCall>;
constinit const Handler kMoveLeaderHandler = make_call<MoveLeaderCall>;
constinit const Handler kDowngradeHandler = make_call<DowngradeCall>;

}  // namespace conclave::api
