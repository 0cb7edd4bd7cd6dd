#include "coordination/pool/pool_operations.h"

#include <algorithm>

#include "base/feature_levels.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "coordination/common/timer_record.h"
#include "coordination/group/group_operations.h"
#include "coordination/names/name_owners.h"
#include "coordination/pool/pool_upkeep.h"
#include "coordination/work/item_errors.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/task_endings.h"

namespace conclave::coordination {
namespace {

using enum keyspace::GrpcCode;

constexpr Refusal kNotItemOwner{kFailedPrecondition, reason::kNotOwner,
                                "the session does not own the item under that token, or not any more"};
constexpr Refusal kReplaced{kFailedPrecondition, reason::kNotMember, "the session is not a worker under that name"};

WorkerRecord record_of(const v1::Serve& serve) {
  return {.capacity = serve.has_capacity() ? serve.capacity() : kItemsPerWorkerMax,
          .weight = std::max<uint32_t>(serve.weight(), 1)};
}

// Returns the other worker name under which the session serves this pool, or an empty string.
std::string other_worker_name_of(const keyspace::View& view, LeaseId lease, const v1::Serve& serve) {
  std::string other;
  const std::string prefix = worker_record_key(serve.pool(), {});
  view.scan_lease_records(lease, prefix, 2, [&](ByteView key, const keyspace::Record&) {
    if (!key.starts_with(prefix)) return false;
    if (key.substr(prefix.size()) != serve.worker()) other = std::string(key.substr(prefix.size()));
    return true;
  });
  // A former name also counts while the session owns items under it, because routers look up owners by name.
  const std::string owned = ownership_key(serve.pool(), {});
  for (const std::string& key : view.lease_keys(lease, owned, 1)) {
    const std::optional<keyspace::KeyValue> item = key.starts_with(owned) ? view.get(key) : std::nullopt;
    const bool is_of_pool = key.find('/', owned.size()) == std::string::npos;
    if (item && is_of_pool && owner_value_of(item->value).worker != serve.worker()) {
      other = std::string(owner_value_of(item->value).worker);
    }
  }
  return other;
}

}  // namespace

// ---- Serve ----

std::string_view ServeOperation::validate(const v1::SessionRequest& request) const {
  const v1::Serve& serve = request.serve();
  if (const auto why = validate_pool_name(serve.pool())) return *why;
  if (const auto why = validate_worker_name(serve.worker())) return *why;
  if (serve.address().size() > kMemberValueBytesMax) return "a worker's address has at most 4 KiB";
  if (serve.capacity() > kItemsPerWorkerMax) return "a worker takes at most 4,000 items";
  if (serve.weight() > kWeightMax) return "a worker's weight is 1 to 1,000";
  return {};
}

std::vector<std::string> ServeOperation::names_of(const v1::SessionRequest& request) const {
  return {request.serve().pool()};
}

void ServeOperation::require_access(access::Check& check, const OperationContext& context) const {
  const std::string& pool = context.request.serve().pool();
  check.require_session(context.session).require_read_write_below(pool).require_write_below(worker_group_name(pool));
}

Plan ServeOperation::plan(const OperationContext& context) {
  const v1::Serve& serve = context.request.serve();
  const keyspace::View& view = backend_.view();
  const LeaseId lease = lease_of(context.session);
  const std::string key = member_key(worker_group_name(serve.pool()), serve.worker());
  const std::optional<keyspace::KeyValue> own = view.get(key);
  const bool is_own_worker = own && own->lease == lease;
  const std::optional<v1::PoolSettings> settings = pool_settings(view, serve.pool());
  const std::string other = other_worker_name_of(view, lease, serve);
  Refusal refusal;
  if (!settings || settings->ends()) {
    refusal = {kNotFound, reason::kNoPool, "there is no such pool, or it is being deleted"};
  } else if (!other.empty()) {
    refusal = {kFailedPrecondition, reason::kAlreadyServes,
               "the session serves the pool under another name, or still owns items under another name"};
  } else if (const auto taken = refusal_to_overwrite(own, true)) {
    return refuse_if_current(context, *taken);
  } else if (own && !is_own_worker && !serve.if_free() && view.session(session_of(own->lease)) != nullptr &&
             view.system_record(worker_record_key(serve.pool(), serve.worker())) == nullptr) {
    refusal = {kFailedPrecondition, reason::kNameTaken,
               "a member of the pool's group has that name, and is not a worker"};
  } else if (!is_own_worker && members_.count_of(context.session) >= kMembershipsPerSessionMax) {
    refusal = {kFailedPrecondition, reason::kTooManyGroups, "a session is a member of at most 1,024 groups"};
  }
  if (refusal.reason.empty() && serve.update() && !is_own_worker) refusal = kReplaced;
  if (!refusal.reason.empty()) return refuse_if_current(context, refusal);
  if (own && !is_own_worker && serve.if_free()) {
    Parked parked{.response = {}, .awaited_key = key};
    parked.response.mutable_joined()->set_waits(true);
    return parked;
  }
  const std::string record_key = worker_record_key(serve.pool(), serve.worker());
  WorkerRecord record = record_of(serve);
  record.prepares = serve.prepares() && feature_level_of(view) >= kOffersFeatureLevel;
  WorkerRecord before;
  const keyspace::Record* const known = view.system_record(record_key);
  // An operator's drain stays in effect until the worker starts anew. One that has only lost its session says
  // `if_free`.
  const WorkerName name{.pool = serve.pool(), .worker = serve.worker()};
  const bool stays_drained = (is_own_worker || serve.if_free()) && is_drain_remembered(view, name);
  if (is_own_worker && known != nullptr && decode(known->value, before)) record.is_drained = before.is_drained;
  if (stays_drained) record.is_drained = true;
  CommandBuilder command;
  if (own) {
    command.if_attached_to_lease(key, own->lease);
  } else {
    command.if_create_revision(key, Revision());
  }
  command.if_record_written_at(record_key, written_at(view, record_key));
  add_drain_mark(view, name, stays_drained, command);
  command.put(key, serve.address(), lease).put_record(record_key, encode(record), lease);
  return command;
}

Outcome ServeOperation::on_applied(const OperationContext& context, bool) {
  const v1::Serve& serve = context.request.serve();
  const std::string key = member_key(worker_group_name(serve.pool()), serve.worker());
  const std::optional<keyspace::KeyValue> own = backend_.view().get(key);
  if (!own || own->lease != lease_of(context.session)) {
    REACHED(session_worker_replaced_before_answer);
    return kReplaced;
  }
  members_.track(context.session, key);
  items_.list(context.session, serve.pool());
  v1::SessionResponse out;
  out.mutable_joined()->set_revision(own->mod.value());
  return out;
}

Outcome ServeOperation::on_guard_failed(const OperationContext&, uint64_t) {
  return Replan{};
}

// ---- StopServing ----

std::string_view StopServingOperation::validate(const v1::SessionRequest& request) const {
  if (const auto why = validate_pool_name(request.stop_serving().pool())) return *why;
  return validate_worker_name(request.stop_serving().worker()).value_or(std::string_view());
}

std::vector<std::string> StopServingOperation::names_of(const v1::SessionRequest& request) const {
  return {request.stop_serving().pool()};
}

Plan StopServingOperation::plan(const OperationContext& context) {
  const v1::StopServing& stop = context.request.stop_serving();
  const std::string key = member_key(worker_group_name(stop.pool()), stop.worker());
  return CommandBuilder()
      .if_attached_to_lease(key, lease_of(context.session))
      .erase(key)
      .erase_record(worker_record_key(stop.pool(), stop.worker()));
}

Outcome StopServingOperation::on_applied(const OperationContext& context, bool repeated) {
  const v1::StopServing& stop = context.request.stop_serving();
  // A late copy has deleted nothing, and the session may be serving again by now.
  if (!repeated) members_.forget(context.session, member_key(worker_group_name(stop.pool()), stop.worker()));
  v1::SessionResponse out;
  out.mutable_left()->set_revision(backend_.view().revision().value());
  return out;
}

Outcome StopServingOperation::on_guard_failed(const OperationContext& context, uint64_t) {
  const v1::StopServing& stop = context.request.stop_serving();
  members_.forget(context.session, member_key(worker_group_name(stop.pool()), stop.worker()));
  return kReplaced;
}

// ---- GiveBack ----

std::string_view GiveBackOperation::validate(const v1::SessionRequest& request) const {
  const v1::GiveBack& back = request.give_back();
  if (const auto why = validate_pool_name(back.pool())) return *why;
  if (!is_item_name(back.item()) || back.item().find('/') != std::string::npos) {
    return "an item's name has 1 to 512 bytes of UTF-8, without slashes";
  }
  if (back.keep_ms() > kPoolRejoinMsMax) return "an item is kept for at most ten minutes";
  if (back.error().size() > kItemErrorBytesMax) return "an error has at most 256 bytes";
  return back.token() > 0 ? std::string_view() : "a token must be positive";
}

std::vector<std::string> GiveBackOperation::names_of(const v1::SessionRequest& request) const {
  return {request.give_back().pool()};
}

Plan GiveBackOperation::plan(const OperationContext& context) {
  const v1::GiveBack& back = context.request.give_back();
  const std::string key = ownership_key(back.pool(), back.item());
  // The lease guard keeps a session from releasing another session's item, even if it knows that item's token.
  CommandBuilder command;
  command.if_create_revision(key, Revision(back.token())).if_attached_to_lease(key, lease_of(context.session));
  erase_as(Ending::kGivenBack, key, command);
  if (!back.error().empty() && backend_.view().get(pool_key(back.pool()))) {
    add_item_error(backend_.view(), back.pool(), back.item(), back.error(), command);
  }
  if (back.keep_ms() == 0) return command;
  const std::optional<keyspace::KeyValue> owned = backend_.view().get(key);
  const bool is_known = owned && owned->create.value() == back.token();
  if (!is_known && !context.is_state_current) return NeedsReadRound{};
  if (!is_known || !backend_.view().get(pool_key(back.pool()))) return command;
  const LossRecord loss{.worker = std::string(owner_value_of(owned->value).worker),
                        .kept_for = std::chrono::milliseconds(back.keep_ms()),
                        .lease = lease_of(context.session)};
  return command.put_record(loss_timer_key(back.pool(), back.item()), encode_loss_timer(loss, loss.kept_for, {}), {});
}

Outcome GiveBackOperation::on_applied(const OperationContext& context, bool) {
  const v1::GiveBack& back = context.request.give_back();
  items_.forget(context.session, ownership_key(back.pool(), back.item()));
  v1::SessionResponse out;
  out.mutable_given_back()->set_revision(backend_.view().revision().value());
  return out;
}

Outcome GiveBackOperation::on_guard_failed(const OperationContext&, uint64_t) {
  return kNotItemOwner;
}

}  // namespace conclave::coordination
