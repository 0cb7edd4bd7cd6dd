#include "coordination/inspection/break_call.h"

#include <algorithm>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/key_layout.h"
#include "base/release_notice.h"
#include "base/to_text.h"
#include "coordination/claims/holders.h"
#include "coordination/common/recipe.h"
#include "coordination/inspection/team_sessions.h"

namespace conclave::coordination {
namespace {

// etcd's leases can last for centuries, which would overflow a timer.
constexpr std::chrono::milliseconds kBreakTtlMax = std::chrono::years(1);
constexpr size_t kHoldingsNamedMax = 8;

std::string describe_holding(const keyspace::View& view, LeaseId lease, ByteView key) {
  if (key.starts_with(kOwnershipKeyPrefix))
    return fmt::format("the task or item '{}'", key.substr(kOwnershipKeyPrefix.size()));
  if (!is_named_after_lease(key, lease)) return fmt::format("the member or key '{}'", key);
  return fmt::format("the {} '{}'", claim_record_of(view, key).kind == ClaimKind::kElection ? "term" : "lock",
                     name_of(key));
}

std::string describe_other_holdings(const keyspace::Keyspace& keyspace, const OwnedClaim& claim, bool may_name) {
  const keyspace::KeyspaceView view(keyspace);
  std::vector<std::string> parts;
  for (const std::string& key : view.lease_keys(claim.lease, {}, kHoldingsNamedMax)) {
    if (may_name && key != claim.key && key.size() <= kNameBytesMax)
      parts.push_back(to_text(describe_holding(view, claim.lease, key)));
  }
  const size_t unnamed = keyspace.tables().visible_lease(claim.lease)->keys.size() - 1 - parts.size();
  if (unnamed > 0) parts.push_back(fmt::format("{} more of its keys", unnamed));
  view.scan_lease_records(claim.lease, kCandidateRecordPrefix, 1, [&parts](ByteView key, const keyspace::Record&) {
    if (key.starts_with(kCandidateRecordPrefix)) parts.emplace_back("its candidacies");
    return false;
  });
  return fmt::format("{}", fmt::join(parts, ", "));
}

}  // namespace

void BreakCall::on_request(ByteView message) {
  if (v1::BreakLock request; parse_request(message, request)) start(std::move(request), "lock_forced");
}

void BreakCall::start(v1::BreakLock request, std::string_view event) {
  request_ = std::move(request);
  event_ = event;
  if (check_name(request_.name()) && check(request_.token() > 0, "a token must be positive") &&
      check(request_.reason().size() <= kNoteBytesMax, "a reason has at most 256 bytes")) {
    read();
  }
}

bool BreakCall::run_step(uint32_t& /*units*/) {
  if (claim_) {
    follow_claim(*claim_);
  } else {
    find_claim();
  }
  return true;
}

void BreakCall::find_claim() {
  const std::optional<keyspace::KeyValue> key = holder_of(view(), request_.name(), request_.token());
  const std::optional<keyspace::LeaseInfo> lease = key ? view().lease(key->lease) : std::nullopt;
  // The holder of a moved claim may rely on its old lease, so an expiry would not prove that it has stopped.
  if (key && key->is_moved_claim && !is_on_original_lease(*key) && !is_in_lock_delay(view(), *key))
    return fail_as_foreign();
  if (!key || !lease) return answer(outcome_.SerializeAsString());
  claim_ = owned_claim_of(view(), request_.name(), request_.token());
  if (!claim_) return fail_as_foreign();
  const v1::LockClaim holder = lock_claim_of(view(), *key);
  holder_description_ = holder.description();
  ttl_ = std::min(std::chrono::milliseconds(lease->ttl_ms), kBreakTtlMax);
  const Duration expiry = expiry_after(ttl_);
  outcome_.set_held(true);
  outcome_.set_wait_ms(to_milliseconds(expiry));
  outcome_.set_only_asks(!is_in_lock_delay(view(), *key) && !may_end(key->lease));
  if (outcome_.only_asks()) {
    outcome_.set_wait_ms(to_milliseconds(ttl_) + holder.lock_delay_ms());
  } else if (is_on_original_lease(*key)) {
    outcome_.set_wait_ms(to_milliseconds(ttl_ + expiry) + holder.lock_delay_ms());
    access::Check caller = host().check_caller();
    const bool may_name = require_describe_session(caller, key->lease).allows();
    outcome_.set_also_ends(describe_other_holdings(host().keyspace(), *claim_, may_name));
  }
  follow_claim(*claim_);
}

void BreakCall::follow_claim(const OwnedClaim& claim) {
  const std::optional<keyspace::KeyValue> key = view().get(claim.key);
  if (!key || key->create != claim.create) return answer(outcome_.SerializeAsString());
  const bool is_delayed = is_in_lock_delay(view(), *key);
  if (!is_delayed && key->lease != claim.lease) return fail_as_foreign();
  if (is_delayed || host().now() < next_stage_at_) {
    if (request_.dry_run()) return answer(outcome_.SerializeAsString());
    return host().wait_for_deletion(claim.key, host().now() + kBreakPollInterval);
  }
  // The caller may have been signed out during the wait. It has lost no right, and a retry logs in again.
  if (host().check_caller().require_user().error() == keyspace::ErrorId::kInvalidAuthToken)
    return fail(native_error(retryable_refusal_of(keyspace::ErrorId::kInvalidAuthToken)));
  CommandBuilder command;
  command.if_create_revision(claim.key, claim.create).if_attached_to_lease(claim.key, claim.lease);
  if (!add_successor(command)) return;
  // A client of etcd cannot be asked, so there is nothing to wait for.
  if ((stage_ == Stage::kStopRenewals || !claim.is_session) && !may_end(claim.lease)) {
    return fail(native_error(keyspace::GrpcCode::kPermissionDenied, reason::kPermissionDenied,
                             "the holder has not let go, and you may not end its session"));
  }
  if (request_.dry_run()) return answer(outcome_.SerializeAsString());
  if (stage_ == Stage::kStopRenewals) {
    const ReleaseRequestRecord record{.token = request_.token(), .forced = true, .note = request_.reason()};
    command.put_record(expire_record_key(claim.key), encode(record), claim.lease);
  } else if (claim.is_session) {
    add_release_request(command, claim, false, forced_release_notice(request_.reason(), kNoteBytesMax));
  }
  write_command(command.build());
}

void BreakCall::done() {
  if (stage_ == Stage::kAsk) {
    stage_ = Stage::kStopRenewals;
    next_stage_at_ = host().now() + ttl_;
  } else {
    next_stage_at_ = kNever;
    host().log_forced_action({.event = event_,
                              .name = request_.name(),
                              .token = request_.token(),
                              .reason = request_.reason(),
                              .description = holder_description_});
  }
  begin();
}

bool BreakCall::may_end(LeaseId lease) {
  access::Check caller = host().check_caller();
  return require_end_session(caller, lease).allows();
}

void BreakCall::fail_as_foreign() {
  fail(native_error(
      keyspace::GrpcCode::kFailedPrecondition, reason::kNameTaken,
      "the key with this token is a group's member, data with a lease, or a claim that has left its lease"));
}

}  // namespace conclave::coordination
