#include "api/cluster/cluster.h"

#include <algorithm>
#include <array>
#include <optional>
#include <utility>

#include "api/call/call.h"
#include "api/call/fail_fast.h"
#include "api/cluster/members.h"
#include "base/assert.h"
#include "base/node_id.h"
#include "conclave/v1/cluster.pb.h"
#include "etcd/rpc.pb.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/common/wire.h"
#include "net/tcp/address.h"
#include "node/membership/removals.h"
#include "node/settings/settings.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;
using keyspace::GrpcCode;

// These limits apply to each member.
constexpr int kUrlsMax = 16;
constexpr size_t kUrlBytesMax = 1024;
constexpr size_t kNameBytesMax = 256;

class MemberListCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  void on_request(ByteView message) override {
    etcdserverpb::MemberListRequest request;
    if (!parse(message, request)) return;
    if (request.linearizable()) {
      read();
    } else {
      on_state_readable();
    }
  }
  void on_state_readable() override {
    std::string response = context().response();
    for (const etcdserverpb::Member& member : list_members(context())) {
      keyspace::append_message_field(response, 2, member.SerializeAsString());
    }
    answer(std::move(response));
  }
};

void set_record(std::string_view key, std::string_view value, keyspace::InternalCommand& command) {
  command.operations.push_back({.kind = keyspace::InternalOperation::Kind::kRecordPut, .key = key, .value = value});
}

// Returns the cluster's settings, after changing them if the request says so.
template <class Request>
class SettingsCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  void on_request(ByteView message) override {
    if (std::is_same_v<Request, v1::GetSettingsRequest>) {
      v1::GetSettingsRequest request;
      if (parse(message, request)) read();
      return;
    }
    v1::ChangeSettingsRequest request;
    if (!parse(message, request)) return;
    keyspace::InternalCommand command;
    if (request.settings().has_clock_lease_reads()) {
      const bool on = request.settings().clock_lease_reads();
      set_record(node::kClockLeaseReadsSettingKey, on ? node::kSettingOn : node::kSettingOff, command);
    }
    if (request.settings().has_hold_feature_level()) {
      const bool on = request.settings().hold_feature_level();
      set_record(node::kFeatureLevelHeldSettingKey, on ? node::kSettingOn : node::kSettingOff, command);
    }
    const uint64_t quota = request.settings().quota_bytes();
    const std::string quota_text = std::to_string(quota);
    if (request.settings().has_quota_bytes()) {
      if (quota != 0 && quota < kQuotaBytesMin) {
        fail(GrpcCode::kInvalidArgument, "a quota is 1 MiB at least, or 0 for none");
        return;
      }
      set_record(kQuotaRecordKey, quota_text, command);
    }
    const std::chrono::milliseconds timeout(request.settings().election_timeout_ms());
    const std::string timeout_text = std::to_string(timeout.count());
    if (request.settings().has_election_timeout_ms()) {
      if (timeout < node::kElectionTimeoutMin || timeout > node::kElectionTimeoutMax)
        return fail(GrpcCode::kInvalidArgument, "the election timeout must be from 100 ms to 10 s");
      set_record(node::kElectionTimeoutSettingKey, timeout_text, command);
    }
    const std::string replace_after_text = std::to_string(request.settings().replace_after_ms());
    if (request.settings().has_replace_after_ms()) {
      if (!node::is_valid_replace_after(std::chrono::milliseconds(request.settings().replace_after_ms())))
        return fail(GrpcCode::kInvalidArgument, "replace-after must be from 5 s to 366 days, or 0 for never");
      set_record(node::kReplaceAfterSettingKey, replace_after_text, command);
    }
    if (command.operations.empty()) {
      fail(GrpcCode::kInvalidArgument, "no setting is given that this server knows");
      return;
    }
    write(command);
  }
  void on_state_readable() override { respond(); }
  void applied(const keyspace::Reply& reply) override {
    if (reply.error == ErrorId::kNone) {
      respond();
    } else {
      fail(reply.error);
    }
  }

 private:
  void respond() {
    v1::SettingsResponse response;
    response.mutable_settings()->set_clock_lease_reads(node::clock_lease_reads(context().keyspace()));
    // Read the quota from the keyspace, because the cached value may not include this change yet.
    response.mutable_settings()->set_quota_bytes(quota_bytes(context().keyspace()));
    response.mutable_settings()->set_hold_feature_level(node::is_feature_level_held(context().keyspace()));
    const Duration timeout = node::election_timeout_setting(context().keyspace());
    response.mutable_settings()->set_election_timeout_ms(static_cast<uint32_t>(
        to_milliseconds(timeout > Duration::zero() ? timeout : context().replica().raft().leader_timeout())));
    response.mutable_settings()->set_replace_after_ms(
        to_milliseconds(node::replace_after_setting(context().keyspace())));
    response.set_feature_level(context().replica().feature_level());
    answer(response.SerializeAsString());
  }
};

// The base of membership changes, which go through some of the steps below. A change that has taken effect is reported
// as a success even if the final read fails.
class MembershipCall : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  enum class Step : uint8_t {
    kInitialRead,  // the linearizable read before the change
    kWriteRecord,
    kChangeMembership,
    kDeleteRecord,    // deletes the record of a removed member
    kRollBackRecord,  // deletes the record of a member that could not be added
    kFinalRead,       // the read before the response
  };

  void read_state() {
    step_ = Step::kInitialRead;
    read();
  }
  // `version` is the log index of the record to replace, or zero for a new one. When an operator overrides the peer
  // URL, `published_url` is the URL that the member had published itself. `replica_mark` is set for a new member, and
  // is empty unless that is a replica.
  void write_record(const etcdserverpb::Member& member, LogIndex version, const std::string& published_url,
                    std::optional<std::string_view> replica_mark = {}) {
    step_ = Step::kWriteRecord;
    const std::string key = member_record_key(NodeId(member.id()));
    const std::string value = member.SerializeAsString();
    keyspace::InternalCommand command;
    command.guards.push_back({.kind = keyspace::Guard::Kind::kRecordVersion, .key = key, .number = version.value()});
    command.operations.push_back({.kind = keyspace::InternalOperation::Kind::kRecordPut, .key = key, .value = value});
    const std::string moved = url_override_record_key(NodeId(member.id()));
    if (!published_url.empty()) {
      command.operations.push_back(
          {.kind = keyspace::InternalOperation::Kind::kRecordPut, .key = moved, .value = published_url});
    }
    // A mark may be left from an earlier member with this id.
    const std::string mark = node::replica_record_key(NodeId(member.id()));
    if (replica_mark && !replica_mark->empty()) set_record(mark, *replica_mark, command);
    if (replica_mark && replica_mark->empty()) erase_if_present(mark, command);
    write(command);
  }
  void erase_record(NodeId id, Step step) {
    step_ = step;
    const std::array keys = node::record_keys_of_member(id);
    keyspace::InternalCommand command;
    for (const std::string& key : keys)
      command.operations.push_back({.kind = keyspace::InternalOperation::Kind::kRecordDelete, .key = key});
    write(command);
  }
  void begin_change(const node::MemberChange& member_change) {
    step_ = Step::kChangeMembership;
    change(member_change);
  }
  void read_and_respond() {
    step_ = Step::kFinalRead;
    read();
  }
  [[nodiscard]] Step step() const { return step_; }

  // Called when the state is at least as recent as the start of the call.
  virtual void on_state_read() { UNREACHABLE(); }
  virtual void on_record_written() { UNREACHABLE(); }
  virtual void on_member_change_refused(ErrorId error) { fail_change(error); }
  // Sends the response, based on the local state.
  virtual void respond() = 0;

  void on_state_readable() final {
    if (step_ == Step::kInitialRead) {
      on_state_read();
    } else {
      respond();
    }
  }
  void applied(const keyspace::Reply& reply) final {
    if (step_ == Step::kWriteRecord) {
      if (reply.error == ErrorId::kNone) {
        on_record_written();
      } else {
        // A failed guard means that a concurrent call wrote the member's record.
        fail(reply.error == ErrorId::kGuardFailed ? ErrorId::kMemberExists : reply.error);
      }
    } else if (step_ == Step::kRollBackRecord) {
      fail_change(error_);
    } else {
      read_and_respond();
    }
  }
  void refused(ErrorId error) final {
    switch (step_) {
      case Step::kInitialRead:
      case Step::kWriteRecord:
        fail(error);
        return;
      case Step::kChangeMembership:
        obstacles_ = describe_change_obstacles(context());
        on_member_change_refused(error);
        return;
      case Step::kRollBackRecord:
        fail_change(error_);
        return;
      case Step::kDeleteRecord:
      case Step::kFinalRead:
        respond();
        return;
    }
  }
  // etcd's clients recognize an error by its whole text, so they cannot be told more.
  void fail_change(ErrorId error) {
    if (obstacles_.empty() || (!method().is_native() && !asks_to_fail_fast(wire()))) return fail(error);
    net::GrpcStatus status = status_of(error);
    status.message += ": " + obstacles_;
    finish(status);
  }
  void roll_back_member_record(NodeId id, ErrorId error) {
    error_ = error;
    erase_record(id, Step::kRollBackRecord);
  }

  void respond_with_members() {
    std::string response = context().response();
    for (const etcdserverpb::Member& member : list_members(context())) {
      keyspace::append_message_field(response, 2, member.SerializeAsString());
    }
    answer(std::move(response));
  }
  [[nodiscard]] LogIndex record_index_of(NodeId id) {
    const keyspace::Record* record = context().keyspace().system_record(member_record_key(id));
    return record == nullptr ? LogIndex() : record->last_write_index;
  }

 private:
  void erase_if_present(std::string_view key, keyspace::InternalCommand& command) {
    if (context().keyspace().system_record(key) != nullptr)
      command.operations.push_back({.kind = keyspace::InternalOperation::Kind::kRecordDelete, .key = key});
  }

  Step step_ = Step::kInitialRead;
  ErrorId error_ = ErrorId::kNone;
  std::string obstacles_;
};

template <class Urls>
bool are_valid_urls(const Urls& urls) {
  return !urls.empty() && urls.size() <= kUrlsMax && std::ranges::all_of(urls, [](const std::string& url) {
    // An IPv6 address in a URL must be enclosed in brackets.
    const bool is_url = url.find('[') != std::string::npos || std::ranges::count(url, ':') == 2;
    return url.size() <= kUrlBytesMax && is_url && address_of_url(url).has_value();
  });
}

// Returns whether a member other than `except` already uses one of the URLs.
template <class Urls>
bool is_any_url_in_use(const std::vector<etcdserverpb::Member>& members, const Urls& urls, NodeId except) {
  return std::ranges::any_of(members, [&](const etcdserverpb::Member& member) {
    return NodeId(member.id()) != except && std::ranges::any_of(member.peerurls(), [&](const std::string& url) {
             return std::ranges::find(urls, url) != urls.end();
           });
  });
}

// Adds a member. Its record is written first, so that every server that learns of the member also knows its address.
class MemberAdditionCall : public MembershipCall {
 public:
  using MembershipCall::MembershipCall;

 protected:
  // Fails if the URLs are invalid. If `replaced` is set, that member is removed in the same change.
  void add(etcdserverpb::Member member, node::MemberChangeKind kind, NodeId replaced = NodeId()) {
    if (!are_valid_urls(member.peerurls())) {
      fail(ErrorId::kInvalidMemberUrls);
      return;
    }
    member_ = std::move(member);
    const NodeId id = node_id_of(*address_of_url(member_.peerurls(0)));
    member_.set_id(id.value());
    change_ = {.kind = kind, .id = id, .replaced = replaced};
    read_state();
  }
  [[nodiscard]] NodeId id() const { return change_.id; }
  // Returns the value of the replica record, or nothing for a member that is no replica.
  [[nodiscard]] virtual std::string_view replica_mark() const { return {}; }

  void on_state_read() override {
    const std::vector<etcdserverpb::Member> members = list_members(context());
    skip_used_ids(members);
    const auto is_same = [this](const etcdserverpb::Member& member) {
      const bool has_name = !member_.name().empty() && member.name() == member_.name();
      return NodeId(member.id()) == id() || (has_name && NodeId(member.id()) != change_.replaced);
    };
    const bool replaces = change_.replaced.is_set();
    if (replaces && !context().replica().raft().membership().contains(change_.replaced)) {
      fail(ErrorId::kMemberNotFound);
    } else if (replaces && context().replica().is_serving_replica(change_.replaced)) {
      fail(GrpcCode::kFailedPrecondition, "a replacement would vote, so remove the replica and add another instead");
    } else if (is_any_url_in_use(members, member_.peerurls(), change_.replaced)) {
      fail(ErrorId::kPeerUrlExists);
    } else if (std::ranges::any_of(members, is_same)) {
      fail(ErrorId::kMemberExists);
    } else {
      write_record(member_, record_index_of(id()), {}, replica_mark());
    }
  }
  void on_record_written() override { begin_change(change_); }
  void on_member_change_done() override {
    if (change_.replaced.is_set() && change_.replaced != context().options().self) {
      erase_record(change_.replaced, Step::kDeleteRecord);
    } else {
      read_and_respond();
    }
  }
  void on_member_change_refused(ErrorId error) override {
    // Keep the record if the member exists or the change may still take effect.
    if (error == ErrorId::kTimeout || error == ErrorId::kMemberExists) {
      fail(error);
    } else {
      roll_back_member_record(id(), error);
    }
  }

 private:
  // A member that moves keeps the id of its first address, and that of a removed one is never used again. So a later
  // one at that address takes the next free id. Its server learns that from the members' greetings
  // (server/formation/formation.h).
  void skip_used_ids(const std::vector<etcdserverpb::Member>& members) {
    const auto has_moved_with_id = [this](const etcdserverpb::Member& member) {
      return NodeId(member.id()) == id() && !member.peerurls().empty() &&
             address_of_url(member.peerurls(0)) != address_of_url(member_.peerurls(0));
    };
    while (std::ranges::any_of(members, has_moved_with_id) || node::is_recorded_as_removed(context().keyspace(), id()))
      change_.id = NodeId(id().value() + 1);
    member_.set_id(id().value());
  }

  etcdserverpb::Member member_;
  node::MemberChange change_;
};

class MemberAddCall final : public MemberAdditionCall {
 public:
  using MemberAdditionCall::MemberAdditionCall;

 protected:
  void on_request(ByteView message) override {
    etcdserverpb::MemberAddRequest request;
    if (!parse(message, request)) return;
    etcdserverpb::Member member;
    *member.mutable_peerurls() = std::move(*request.mutable_peerurls());
    as_learner_ = request.islearner();
    add(std::move(member), as_learner_ ? node::MemberChangeKind::kAddLearner : node::MemberChangeKind::kAddPromotable);
  }
  // A new voter starts as a learner until it has caught up. Report it as a voter anyway, as etcd's clients expect.
  void respond() override {
    std::string response = context().response();
    std::string all;
    for (etcdserverpb::Member& member : list_members(context())) {
      const bool is_added = NodeId(member.id()) == id();
      if (is_added && !as_learner_) member.set_islearner(false);
      if (is_added) keyspace::append_message_field(response, 2, member.SerializeAsString());
      keyspace::append_message_field(all, 3, member.SerializeAsString());
    }
    answer(response + all);
  }

 private:
  bool as_learner_ = false;
};

// Serves AddMember and ReplaceMember of conclave.v1, which identify members by name.
template <class Request>
class AddOrReplaceMemberCall final : public MemberAdditionCall {
 public:
  using MemberAdditionCall::MemberAdditionCall;

 protected:
  void on_request(ByteView message) override {
    if (std::is_same_v<Request, v1::ReplaceMemberRequest>) {
      v1::ReplaceMemberRequest request;
      if (!parse(message, request)) return;
      const NodeId old_id(request.old_id());
      if (!old_id.is_set()) {
        fail(ErrorId::kMemberNotFound);
        return;
      }
      add_named(request.name(), request.address(), node::MemberChangeKind::kReplace, old_id);
    } else {
      v1::AddMemberRequest request;
      if (!parse(message, request)) return;
      if (request.replica()) replica_mark_ = node::kReplicaRecordValue;
      if (request.spare()) replica_mark_ = node::kSpareRecordValue;
      add_named(request.name(), request.address(),
                request.learner() || !replica_mark_.empty() ? node::MemberChangeKind::kAddLearner
                                                            : node::MemberChangeKind::kAddPromotable);
    }
  }
  void respond() override {
    v1::AddMemberResponse response;
    response.set_cluster_id(context().options().cluster.value());
    response.set_id(id().value());
    response.set_is_replica(!replica_mark_.empty());
    response.set_is_spare(replica_mark_ == node::kSpareRecordValue);
    answer(response.SerializeAsString());
  }
  [[nodiscard]] std::string_view replica_mark() const override { return replica_mark_; }

 private:
  void add_named(const std::string& name, const std::string& address, node::MemberChangeKind kind,
                 NodeId replaced = NodeId()) {
    if (name.empty() || name.size() > kNameBytesMax || name.find_first_of(" \n,=") != std::string::npos) {
      fail(GrpcCode::kInvalidArgument, "not a name that a server can have");
      return;
    }
    const std::vector<std::string>& own = context().options().peer_urls;
    const bool is_secure = !own.empty() && own.front().starts_with("https://");
    etcdserverpb::Member member;
    member.set_name(name);
    const auto parsed = net::parse_address(address);
    member.add_peerurls((is_secure ? "https://" : "http://") + (parsed ? parsed->text() : address));
    const NodeId id = node_id_of(address_of_url(member.peerurls(0)).value_or(""));
    if (id == replaced) {
      // A server that lost its disk rejoins under its old id, so it need not replace itself.
      fail(ErrorId::kMemberExists);
      return;
    }
    add(std::move(member), kind, replaced);
  }

  std::string_view replica_mark_;
};

// Removes a member or promotes a learner.
template <node::MemberChangeKind kKind>
class MemberChangeCall final : public MembershipCall {
 public:
  using MembershipCall::MembershipCall;

 protected:
  void on_request(ByteView message) override {
    if (kKind == node::MemberChangeKind::kRemove) {
      etcdserverpb::MemberRemoveRequest request;
      if (!parse(message, request)) return;
      change_ = {.kind = node::MemberChangeKind::kRemove, .id = NodeId(request.id())};
    } else {
      etcdserverpb::MemberPromoteRequest request;
      if (!parse(message, request)) return;
      change_ = {.kind = node::MemberChangeKind::kPromote, .id = NodeId(request.id())};
    }
    if (change_.id.is_set()) {
      begin_change(change_);
    } else {
      fail(ErrorId::kMemberNotFound);
    }
  }
  void on_member_change_refused(ErrorId error) override {
    const bool is_promotion = change_.kind == node::MemberChangeKind::kPromote;
    if (is_promotion && context().role().is_leader()) ++context().metrics().learner_promotions_refused[error];
    fail_change(error);
  }
  void on_member_change_done() override {
    const bool removed = change_.kind == node::MemberChangeKind::kRemove;
    if (removed && change_.id == context().options().self) {
      // A server that has removed itself can no longer propose, so its record stays. That is harmless.
      respond();
    } else if (removed) {
      erase_record(change_.id, Step::kDeleteRecord);
    } else {
      if (context().role().is_leader()) ++context().metrics().learner_promotions;
      read_and_respond();
    }
  }
  void respond() override { respond_with_members(); }

 private:
  node::MemberChange change_;
};

// Overrides a member's peer URLs in its record. The old URL is remembered, so that the member does not publish it again
// when it restarts with its old command line.
class MemberUpdateCall final : public MembershipCall {
 public:
  using MembershipCall::MembershipCall;

 protected:
  void on_request(ByteView message) override {
    if (parse(message, request_)) read_state();
  }
  void on_state_read() override {
    const std::vector<etcdserverpb::Member> members = list_members(context());
    const auto found = std::ranges::find(members, request_.id(), &etcdserverpb::Member::id);
    // As in etcd, an unknown member is reported before invalid URLs.
    if (found == members.end()) {
      fail(ErrorId::kMemberNotFound);
    } else if (!are_valid_urls(request_.peerurls())) {
      fail(ErrorId::kInvalidMemberUrls);
    } else if (is_any_url_in_use(members, request_.peerurls(), NodeId(request_.id()))) {
      fail(ErrorId::kPeerUrlExists);
    } else {
      etcdserverpb::Member member = *found;
      member.set_islearner(false);  // the role comes from the Raft configuration, not from the record
      // Find the URL that the server published itself, which an earlier override may have replaced.
      const NodeId id(member.id());
      const keyspace::Record* const moved = context().keyspace().system_record(url_override_record_key(id));
      const std::string published_url = moved != nullptr            ? std::string(moved->value)
                                        : member.peerurls().empty() ? std::string()
                                                                    : member.peerurls(0);
      *member.mutable_peerurls() = request_.peerurls();
      write_record(member, record_index_of(id), published_url);
    }
  }
  void on_record_written() override { read_and_respond(); }
  void respond() override { respond_with_members(); }

 private:
  etcdserverpb::MemberUpdateRequest request_;
};

}  // namespace

constinit const Handler kMemberAddHandler = make_call<MemberAddCall>;
constinit const Handler kMemberRemoveHandler = make_call<MemberChangeCall<node::MemberChangeKind::kRemove>>;
constinit const Handler kMemberUpdateHandler = make_call<MemberUpdateCall>;
constinit const Handler kMemberListHandler = make_call<MemberListCall>;
constinit const Handler kMemberPromoteHandler = make_call<MemberChangeCall<node::MemberChangeKind::kPromote>>;
constinit const Handler kAddMemberHandler = make_call<AddOrReplaceMemberCall<v1::AddMemberRequest>>;
constinit const Handler kReplaceMemberHandler = make_call<AddOrReplaceMemberCall<v1::ReplaceMemberRequest>>;
constinit const Handler kGetSettingsHandler = make_call<SettingsCall<v1::GetSettingsRequest>>;
constinit const Handler kChangeSettingsHandler = make_call<SettingsCall<v1::ChangeSettingsRequest>>;

}  // namespace conclave::api
