#include "api/cluster/members.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/ascii.h"
#include "keyspace/commands/internal_command.h"
#include "net/tcp/address.h"

namespace conclave::api {
namespace {

// The check for a leader is local and cheap, so it runs often: a new cluster's clients are waiting for its addresses.
constexpr Duration kLeaderRetryDelay = std::chrono::milliseconds(20);

etcdserverpb::Member to_member(const MemberAttributes& attributes) {
  etcdserverpb::Member member;
  member.set_id(attributes.id.value());
  member.set_name(attributes.name);
  for (const std::string& url : attributes.peer_urls) member.add_peerurls(url);
  for (const std::string& url : attributes.client_urls) member.add_clienturls(url);
  return member;
}

MemberAttributes own_attributes(const ServiceOptions& options) {
  return {.id = options.self, .name = options.name, .peer_urls = options.peer_urls, .client_urls = options.client_urls};
}

std::string describe_blocker(node::BlockerKind kind, node::StorageState storage, std::string_view name) {
  switch (kind) {
    case node::BlockerKind::kSilent:
      return fmt::format("{} does not answer the leader", name);
    case node::BlockerKind::kNotStoring:
      return fmt::format("{} does not store new entries (its disk hangs, or it is far behind)", name);
    case node::BlockerKind::kDiskFull:
      return describe_storage_problem(storage, name);
    case node::BlockerKind::kShuttingDown:
      return fmt::format("{} is shutting down", name);
    case node::BlockerKind::kDataLost:
      return fmt::format("{} has lost its data, and is not re-admitted yet", name);
    case node::BlockerKind::kHasPermit:
      return fmt::format("{} has a permit", name);
    case node::BlockerKind::kTlsFilesUnusable:
      return fmt::format("{} could not come back, because its TLS files need repair", name);
    case node::BlockerKind::kTlsFilesUnread:
      return fmt::format("{} has not read its TLS files in time (their disk may hang)", name);
  }
  UNREACHABLE();
}

}  // namespace

std::optional<etcdserverpb::Member> member_record(const keyspace::Keyspace& keyspace, NodeId id) {
  const keyspace::Record* record = keyspace.system_record(member_record_key(id));
  etcdserverpb::Member member;
  if (record == nullptr || !member.ParseFromString(record->value)) return std::nullopt;
  return member;
}

size_t count_spares(const node::Replica& replica) {
  return std::ranges::count_if(replica.raft().membership().members(),
                               [&replica](const Member& member) { return replica.is_spare(member.id); });
}

bool has_used_up_spares(const node::Replica& replica) {
  // A restored cluster inherits the record of the last swap, but not the members.
  return replica.raft().membership().contains(replica.membership_controller().record().last_spare) &&
         count_spares(replica) == 0 && node::replace_after_setting(replica.keyspace()) > Duration::zero();
}

std::optional<std::string> address_of_url(std::string_view url) {
  for (const std::string_view scheme : {"http://", "https://"}) {
    if (!url.starts_with(scheme)) continue;
    const std::string_view text = url.substr(scheme.size());
    const auto address = net::parse_address(text);
    if (!address || trimmed(text) != text) return std::nullopt;
    // Normalise the address, because a member's id is derived from its exact text.
    return address->text();
  }
  return std::nullopt;
}

std::vector<etcdserverpb::Member> list_members(Context& context) {
  std::vector<etcdserverpb::Member> members;
  for (const Member& entry : context.replica().raft().membership().members()) {
    if (entry.role == MemberRole::kNone) continue;
    etcdserverpb::Member member;
    if (auto record = member_record(context.keyspace(), entry.id)) {
      member = std::move(*record);
    } else {
      if (entry.id == context.options().self) member = to_member(own_attributes(context.options()));
      for (const MemberAttributes& peer : context.options().peers) {
        if (peer.id == entry.id) member = to_member(peer);
      }
    }
    member.set_id(entry.id.value());
    member.set_islearner(entry.role != MemberRole::kVoter);
    members.push_back(std::move(member));
  }
  return members;
}

std::string describe_change_obstacles(Context& context) {
  const std::vector<etcdserverpb::Member> members = list_members(context);
  const node::MembershipController& controller = context.replica().membership_controller();
  std::string text;
  for (const auto [id, kind] : context.replica().change_blockers()) {
    const auto member = std::ranges::find(members, id.value(), &etcdserverpb::Member::id);
    const bool has_name = member != members.end() && !member->name().empty();
    const std::string name = has_name ? member->name() : fmt::format("{:x}", id.value());
    const node::StopPermit* const permit =
        kind == node::BlockerKind::kHasPermit ? controller.record().permit_of(id) : nullptr;
    const bool is_overdue = permit != nullptr && controller.health().is_overdue(*permit);
    if (!text.empty()) text += ", ";
    const node::StorageState storage = context.replica().status_of(context.now(), id).condition.storage;
    text += is_overdue ? name + " has an overdue permit" : describe_blocker(kind, storage, name);
  }
  return text;
}

MemberPublisher::MemberPublisher(Context& context) : context_(context) {
  context_.timers().set(*this, context_.now());
}

MemberPublisher::~MemberPublisher() {
  context_.requests().forget(request_id_);
  context_.timers().stop(*this);
}

void MemberPublisher::schedule_retry() {
  request_id_ = 0;
  context_.timers().set(*this, context_.now() + kInternalRetryDelay);
}

void MemberPublisher::on_timer(Instant) {
  if (!context_.role().has_leader() || !context_.replica().raft().membership().contains(context_.options().self)) {
    context_.timers().set(*this, context_.now() + kLeaderRetryDelay);
    return;
  }
  // Use a linearizable read, because the state at start-up may have an outdated record.
  request_id_ = context_.requests().register_waiter(*this);
  context_.requests().read(request_id_);
}

void MemberPublisher::on_ready(node::RequestId) {
  request_id_ = 0;
  const NodeId self = context_.options().self;
  const std::string key = member_record_key(self);
  const std::string moved_key = url_override_record_key(self);
  const keyspace::Record* const record = context_.keyspace().system_record(key);
  const keyspace::Record* const moved = context_.keyspace().system_record(moved_key);
  etcdserverpb::Member member = to_member(own_attributes(context_.options()));
  const bool says_the_same = moved != nullptr && !member.peerurls().empty() && moved->value == member.peerurls(0);
  if (const auto standing = member_record(context_.keyspace(), self); says_the_same && standing) {
    *member.mutable_peerurls() = standing->peerurls();
  }
  keyspace::InternalCommand command;
  const std::string value = member.SerializeAsString();
  if (record == nullptr || record->value != value) {
    command.operations.push_back({.kind = keyspace::InternalOperation::Kind::kRecordPut, .key = key, .value = value});
  }
  if (moved != nullptr && !says_the_same) {
    command.operations.push_back({.kind = keyspace::InternalOperation::Kind::kRecordDelete, .key = moved_key});
  }
  const std::string placement_key = node::placement_record_key(self);
  const std::string placement = node::encode(context_.options().placement);
  if (context_.options().placement != node::placement_of(context_.keyspace(), self)) {
    command.operations.push_back(
        {.kind = keyspace::InternalOperation::Kind::kRecordPut, .key = placement_key, .value = placement});
  }
  if (command.operations.empty()) return;
  request_id_ = context_.requests().register_waiter(*this);
  context_.requests().write(request_id_, Permit::of_cluster(), command);
}

void MemberPublisher::on_applied(node::RequestId, const keyspace::Reply& reply) {
  request_id_ = 0;
  if (reply.error != keyspace::ErrorId::kNone) schedule_retry();
}

void MemberPublisher::on_refused(node::RequestId, keyspace::ErrorId) {
  schedule_retry();
}

}  // namespace conclave::api
