#include "coordination/lock/lock_calls.h"

#include <algorithm>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "base/claim_name.h"
#include "base/mark.h"
#include "base/to_text.h"
#include "coordination/claims/owned_claim.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/recipe.h"
#include "coordination/inspection/break_call.h"
#include "coordination/inspection/listing.h"
#include "coordination/inspection/named_calls.h"
#include "keyspace/interface.h"

namespace conclave::coordination {
namespace {

using keyspace::ErrorId;
using keyspace::GrpcCode;

// ForceRelease polls at this interval to see whether the holder has released the lock voluntarily.
constexpr Duration kReleasePollInterval = std::chrono::milliseconds(100);

void add_age(InspectionHost& host, const std::string& name, v1::LockClaim& claim) {
  host.ages().of_claim(host.now(), name, Revision(claim.token())).write_to(claim);
  const keyspace::KeyspaceView view(host.keyspace());
  const std::optional<keyspace::KeyValue> key = view.get(claim.key());
  claim.set_is_delayed(key && is_in_lock_delay(view, *key));
}

v1::LockDescription with_ages(InspectionHost& host, v1::LockDescription lock) {
  if (lock.has_owner()) add_age(host, lock.name(), *lock.mutable_owner());
  for (v1::LockClaim& claim : *lock.mutable_holders()) add_age(host, lock.name(), claim);
  for (v1::LockClaim& claim : *lock.mutable_waiters()) add_age(host, lock.name(), claim);
  return lock;
}

class ValidateLockCall final : public NamedResourceCall<v1::ValidateLock> {
 public:
  using NamedResourceCall::NamedResourceCall;

 protected:
  bool run_step(uint32_t&) override {
    answer(validity_of(view(), request().name(), request().token()).SerializeAsString());
    return true;
  }
};

class DescribeLockCall final : public NamedResourceCall<v1::DescribeLock> {
 public:
  using NamedResourceCall::NamedResourceCall;

 protected:
  bool run_step(uint32_t& units) override {
    if (!scan_) scan_.emplace(request().name());
    while (units > 0) {
      spend_budget(units, kClaimKeysPerStep);
      if (!scan_->step(view(), kClaimKeysPerStep)) continue;
      answer(with_ages(host(), scan_->lock(view())).SerializeAsString());
      return true;
    }
    return false;
  }

 private:
  std::optional<ClaimScan> scan_;
};

class ListLocksCall final : public ListNamesCall<v1::ListLocks, v1::LockList> {
 public:
  using ListNamesCall::ListNamesCall;

 protected:
  NameScan::NameKind name_kind() const override { return NameScan::NameKind::kLocks; }
  bool has_filter() const override { return request().only_waited_for(); }
  AddResult add(const FoundName& name, v1::LockList& list) override {
    if (has_filter() && view().count_leased_children(claim_prefix(name.name)) < 2) return AddResult::kLeftOut;
    // A revoked permission can hide a name whose scan has begun.
    if (name.name != std::exchange(scanned_name_, name.name)) claim_scan_.reset();
    if (claim_scan_ && !claim_scan_->step(view(), kClaimKeysPerStep)) return AddResult::kNeedsAnotherStep;
    v1::LockDescription lock = describe_lock(view(), name);
    if (claim_scan_) {
      lock.set_waiting(claim_scan_->lock(view()).waiting());
      claim_scan_.reset();
    } else if (static_cast<size_t>(lock.holding()) == kListedWaitersMax && lock.waiting() > 0) {
      // The count of holders has reached its cap, so some of the other claims may be holders too.
      claim_scan_.emplace(name.name);
      return AddResult::kNeedsAnotherStep;
    }
    if (has_filter() && lock.waiting() == 0) return AddResult::kLeftOut;
    *list.add_locks() = with_ages(host(), std::move(lock));
    return AddResult::kAdded;
  }

 private:
  std::string scanned_name_;
  std::optional<ClaimScan> claim_scan_;
};

// ---- Requested and forced releases ----

class RequestReleaseCall final : public NamedResourceCall<v1::RequestReleaseOfLock> {
 public:
  using NamedResourceCall::NamedResourceCall;

 protected:
  bool validate_request() override {
    return check(request().note().size() <= kNoteBytesMax, "a note has at most 256 bytes") &&
           check(request().token() >= 0, "a token must be positive");
  }
  bool run_step(uint32_t&) override {
    claim_ = owned_claim_of(view(), request().name(), request().token());
    const auto owner = request().token() == 0 ? owner_of(view(), request().name())
                                              : holder_of(view(), request().name(), request().token());
    if (!owner) {
      fail_as_not_held();
    } else if (!claim_) {
      fail(native_error(GrpcCode::kFailedPrecondition, reason::kNotASession,
                        fmt::format("{} is a group's member, data with a lease, or a claim that has left its lease",
                                    to_short_text(owner->key))));
    } else if (!claim_->is_session) {
      fail(native_error(GrpcCode::kFailedPrecondition, reason::kNotASession,
                        fmt::format("{} is held by a client of etcd's recipe, which cannot be asked", claim_->key)));
    } else {
      write_command(encode_release_request(*claim_, request().note()));
    }
    return true;
  }
  void applied(const keyspace::Reply& reply) override {
    if (reply.error == ErrorId::kNone) {
      v1::ReleaseWasRequested asked;
      asked.set_token(claim_->create.value());
      answer(asked.SerializeAsString());
    } else if (reply.error == ErrorId::kGuardFailed || reply.error == ErrorId::kLeaseNotFound) {
      fail_as_not_held();
    } else {
      fail(native_error(reply.error));
    }
  }

 private:
  void fail_as_not_held() {
    fail(native_error(GrpcCode::kNotFound, reason::kNotHeld, fmt::format("nobody holds {}", request().name())));
  }
  std::optional<OwnedClaim> claim_;
};

// Asks the holder to release the lock, waits for a grace period, and then deletes the claim. If the operator cancels
// the call first, the claim stays.
class ForceReleaseCall final : public NamedResourceCall<v1::ForceReleaseLock> {
 public:
  using NamedResourceCall::NamedResourceCall;

  void on_timer(Instant now) override {
    if (host().keyspace().is_busy()) {
      host().set_timer(now + kReleasePollInterval);
      return;
    }
    const std::optional<keyspace::KeyValue> claim = view().get(claim_->key);
    if (!claim || claim->create != claim_->create) {
      end(true);
    } else if (now >= force_at_) {
      force_release();
    } else {
      host().set_timer(std::min(now + kReleasePollInterval, force_at_));
    }
  }

 protected:
  bool validate_request() override {
    return check(request().token() > 0, "a token must be positive") &&
           check(request().reason().size() <= kNoteBytesMax, "a reason has at most 256 bytes");
  }
  bool run_step(uint32_t&) override {
    claim_ = owned_claim_of(view(), request().name(), request().token());
    if (!claim_ && !find_decimal_claim()) return true;
    const std::optional<keyspace::LeaseInfo> lease = view().lease(claim_->lease);
    if (request().now() || !lease) {
      force_release();
      return true;
    }
    grace_period_ = std::chrono::milliseconds(lease->ttl_ms);
    if (claim_->is_session) {
      write_command(encode_release_request(*claim_, request().reason()));
    } else {
      start_grace_period();
    }
    return true;
  }
  void applied(const keyspace::Reply& reply) override {
    if (reply.error == ErrorId::kLeaseNotFound && claim_->is_session) {
      // The session has ended, so nobody is left to notify. A lock delay may still keep its claim on another lease.
      claim_->is_session = false;
      is_forced_ ? force_release() : start_grace_period();
    } else if (reply.error == ErrorId::kGuardFailed) {
      // The claim was released or lost after we read it.
      end(was_release_requested_);
    } else if (reply.error != ErrorId::kNone) {
      fail(native_error(reply.error));
    } else if (is_forced_) {
      host().log_forced_action({.event = "lock_forced",
                                .name = request().name(),
                                .token = request().token(),
                                .reason = request().reason(),
                                .description = holder_description_});
      end(true);
    } else {
      start_grace_period();
    }
  }

 private:
  // If it returns false, it has ended the call.
  [[nodiscard]] bool find_decimal_claim() {
    const std::optional<keyspace::KeyValue> key = holder_of(view(), request().name(), request().token());
    if (!key) {
      end(false);
    } else if (is_named_after_lease_in_decimal(key->key, key->lease) && !is_group_member(view(), *key)) {
      claim_ = OwnedClaim{.key = std::string(key->key), .create = key->create, .lease = key->lease};
    } else {
      const std::string_view what = key->is_moved_claim
                                        ? "has left its lease: stop its client, save its value, and delete it"
                                        : "is a group's member or data with a lease, and no claim";
      fail(native_error(GrpcCode::kFailedPrecondition, reason::kNameTaken,
                        fmt::format("the key {} {}", to_short_text(key->key), what)));
    }
    return claim_.has_value();
  }
  void start_grace_period() {
    was_release_requested_ = true;
    force_at_ = host().now() + grace_period_;
    host().set_timer(host().now() + kReleasePollInterval);
  }
  void force_release() {
    REACHED(claim_forced);
    is_forced_ = true;
    if (const auto claim = view().get(claim_->key)) holder_description_ = lock_claim_of(view(), *claim).description();
    write_command(encode_forced_release(*claim_, request().reason()));
  }
  void end(bool held) {
    v1::Released released;
    released.set_held(held);
    answer(released.SerializeAsString());
  }

  std::optional<OwnedClaim> claim_;
  std::string holder_description_;
  Duration grace_period_{};
  Instant force_at_ = kNever;
  bool was_release_requested_ = false;  // the holder has been asked to release the lock
  bool is_forced_ = false;
};

}  // namespace

constinit const InspectionFactory kValidateLock = make_inspection<ValidateLockCall>;
constinit const InspectionFactory kDescribeLock = make_inspection<DescribeLockCall>;
constinit const InspectionFactory kListLocks = make_inspection<ListLocksCall>;
constinit const InspectionFactory kRequestRelease = make_inspection<RequestReleaseCall>;
constinit const InspectionFactory kBreakLock = make_inspection<BreakCall>;
constinit const InspectionFactory kForceRelease = make_inspection<ForceReleaseCall>;

}  // namespace conclave::coordination
