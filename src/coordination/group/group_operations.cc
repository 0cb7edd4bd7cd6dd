#include "coordination/group/group_operations.h"

#include <fmt/format.h>

#include "base/key_layout.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "coordination/names/name_owners.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

using enum keyspace::GrpcCode;

constexpr Refusal kNotMember{kFailedPrecondition, reason::kNotMember, "the session is not a member under that name"};

struct GroupAndMember {
  const std::string& group;
  const std::string& member;
  const std::string& value;
};
GroupAndMember group_and_member_of(const v1::SessionRequest& request) {
  static const std::string kNone;
  if (request.has_join()) return {request.join().group(), request.join().member(), request.join().value()};
  if (request.has_update()) return {request.update().group(), request.update().member(), request.update().value()};
  return {request.leave().group(), request.leave().member(), kNone};
}

bool is_pool_worker(const keyspace::View& view, const v1::Join& join) {
  const ByteView group = join.group();
  if (!group.ends_with(kWorkersSide)) return false;
  const ByteView pool = group.substr(0, group.size() - kWorkersSide.size());
  return view.system_record(worker_record_key(pool, join.member())) != nullptr;
}

}  // namespace

std::string_view MemberOperation::validate(const v1::SessionRequest& request) const {
  const auto [group, member, value] = group_and_member_of(request);
  if (group.ends_with('/')) return "a group's name must not end with a slash";
  if (member.empty() || member.size() > kMemberNameBytesMax) return "a member's name has 1 to 128 bytes";
  if (member.find_first_of(std::string_view("/\0", 2)) != std::string::npos || !is_utf8(member)) {
    return "a member's name is UTF-8 without slashes and zeros";
  }
  if (member == fmt::format("{:x}", request.session()))
    return "a member's name must not be its session's id, which is reserved for locks";
  if (value.size() > kMemberValueBytesMax) return "a member's value has at most 4 KiB";
  return {};
}

std::vector<std::string> MemberOperation::names_of(const v1::SessionRequest& request) const {
  return {group_and_member_of(request).group};
}

std::string MemberOperation::key_of(const v1::SessionRequest& request) {
  const auto [group, member, value] = group_and_member_of(request);
  return member_key(group, member);
}

Outcome MemberOperation::on_guard_failed(const OperationContext& context, uint64_t) {
  members_.forget(context.session, key_of(context.request));
  return kNotMember;
}

// ---- Join ----

void JoinOperation::require_access(access::Check& check, const OperationContext& context) const {
  check.require_session(context.session).require_write_below(context.request.join().group());
}

Plan JoinOperation::plan(const OperationContext& context) {
  const v1::Join& join = context.request.join();
  const keyspace::View& view = backend().view();
  const LeaseId lease = lease_of(context.session);
  const std::string key = key_of(context.request);
  const std::optional<keyspace::KeyValue> own = view.get(key);
  const bool is_member = own && own->lease == lease;
  if (!is_member && members().count_of(context.session) >= kMembershipsPerSessionMax) {
    return Refusal{kFailedPrecondition, reason::kTooManyGroups, "a session is a member of at most 1,024 groups"};
  }
  if (const auto refusal = refusal_to_overwrite(own, true)) return refuse_if_current(context, *refusal);
  if (const auto refusal = is_member ? std::nullopt : refusal_of_member(view, join.group()))
    return refuse_if_current(context, *refusal);
  if (own && !is_member && !join.if_free() && is_pool_worker(view, join)) {
    if (!context.is_state_current) return NeedsReadRound{};
    return Refusal{kFailedPrecondition, reason::kNameTaken,
                   "that member is a pool's worker, which only a worker can replace"};
  }
  if (own && !is_member && join.if_free()) {
    Parked parked{.response = {}, .awaited_key = key};
    parked.response.mutable_joined()->set_waits(true);
    return parked;
  }
  CommandBuilder command;
  if (own) {
    command.if_attached_to_lease(key, own->lease);
  } else {
    command.if_create_revision(key, Revision());
  }
  if (!is_member) require_no_claim(view, join.group(), command);
  command.put(key, join.value(), lease);
  return command;
}

Outcome JoinOperation::on_applied(const OperationContext& context, bool) {
  const std::string key = key_of(context.request);
  const std::optional<keyspace::KeyValue> own = backend().view().get(key);
  if (!own || own->lease != lease_of(context.session)) {
    REACHED(session_member_replaced_before_answer);
    return kNotMember;
  }
  members().track(context.session, key);
  v1::SessionResponse out;
  out.mutable_joined()->set_revision(own->mod.value());
  return out;
}

Outcome JoinOperation::on_guard_failed(const OperationContext&, uint64_t) {
  return Replan{};  // the member's key or the group changed after the command was planned
}

// ---- Update and Leave ----

void UpdateMemberOperation::require_access(access::Check& check, const OperationContext& context) const {
  check.require_session(context.session).require_write_below(context.request.update().group());
}

Plan UpdateMemberOperation::plan(const OperationContext& context) {
  const std::string key = key_of(context.request);
  const LeaseId lease = lease_of(context.session);
  return CommandBuilder().if_attached_to_lease(key, lease).put(key, context.request.update().value(), lease);
}

Outcome UpdateMemberOperation::on_applied(const OperationContext&, bool) {
  v1::SessionResponse out;
  out.mutable_updated()->set_revision(backend().view().revision().value());
  return out;
}

Plan LeaveOperation::plan(const OperationContext& context) {
  const std::string key = key_of(context.request);
  return CommandBuilder().if_attached_to_lease(key, lease_of(context.session)).erase(key);
}

Outcome LeaveOperation::on_applied(const OperationContext& context, bool repeated) {
  // A late copy has deleted nothing, and the session may have joined again since.
  if (!repeated) members().forget(context.session, key_of(context.request));
  v1::SessionResponse out;
  out.mutable_left()->set_revision(backend().view().revision().value());
  return out;
}

}  // namespace conclave::coordination
