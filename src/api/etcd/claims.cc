#include "api/etcd/claims.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "api/admission/limiter.h"
#include "base/assert.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "keyspace/commands/validate.h"
#include "keyspace/common/wire.h"
#include "keyspace/interface.h"

namespace conclave::api {

using coordination::ClaimQueue;
using keyspace::CommandKind;
using keyspace::ErrorId;

// The state machine of one claim. It deletes itself when done, so never use it after a call that may have finished it.
class Claims::Claim final : public Waiter, public TimerTarget {
 public:
  Claim(Claims& claims, Id id, ClaimRequest request, Owner& owner)
      : claims_(claims),
        id_(id),
        owner_(&owner),
        prefix_(coordination::claim_prefix(request.name)),
        name_(std::move(request.name)),
        value_(std::move(request.value)),
        lease_(request.lease),
        replaces_value_(request.replaces_value) {}
  ~Claim() override {
    context().requests().forget(request_id_);
    context().timers().stop(*this);
  }

  void begin();
  void cancel();
  void on_queue_outcome(ClaimQueue::Outcome outcome);
  // Refuses a claim that waits in a namespace that is leaving.
  void end_wait_if_moving();
  void end_wait_and_keep_key();

  void on_applied(node::RequestId, const keyspace::Reply& reply) override;
  void on_refused(node::RequestId, ErrorId error) override;
  void on_timer(Instant now) override;

 private:
  enum class Stage : uint8_t { kGrantingLease, kPuttingClaimKey, kWaitingInQueue, kReleasing };

  Context& context() { return claims_.context_; }
  void write(const Permit& permit, const keyspace::CommandHeader& header, ByteView body);
  // Returns nullopt if the gate refuses the claim. This object has been destroyed in that case.
  [[nodiscard]] std::optional<Permit> admit(CommandKind kind, ByteView body);
  void grant_lease();
  [[nodiscard]] std::string encode() const;
  void put_claim_key();
  void on_put(Revision revision);
  void release();
  void refuse(ErrorId error);
  void destroy_claim() { claims_.claims_.erase(id_); }

  Claims& claims_;
  Id id_;
  Owner* owner_;  // null once the caller has cancelled
  Stage stage_ = Stage::kGrantingLease;
  std::string prefix_;
  std::string name_;
  std::string value_;
  LeaseId lease_;
  bool replaces_value_;
  std::string key_;
  Revision create_revision_;
  uint32_t retries_ = 0;
  node::RequestId request_id_ = 0;
};

void Claims::Claim::write(const Permit& permit, const keyspace::CommandHeader& header, ByteView body) {
  request_id_ = context().requests().register_waiter(*this);
  context().requests().write(request_id_, permit, header, body);
}

std::string Claims::Claim::encode() const {
  return replaces_value_ ? coordination::encode_campaign(key_, value_, lease_)
                         : coordination::encode_claim(key_, value_, lease_);
}

void Claims::Claim::begin() {
  const bool has_lease = lease_.is_set();
  if (!has_lease) lease_ = context().choose_lease_id();
  key_ = coordination::claim_key(name_, lease_);
  if (has_lease) {
    put_claim_key();
  } else {
    grant_lease();
  }
}

std::optional<Permit> Claims::Claim::admit(CommandKind kind, ByteView body) {
  if (body.size() > kRequestBytesMax) {
    refuse(ErrorId::kRequestTooLarge);
    return std::nullopt;
  }
  access::Check check = owner_->check_caller();
  check.require_read_write_below(name_);
  const Gate::Admission admission = context().gate().admit(
      context().keyspace(), check,
      {.kind = kind, .canonical = body, .quota_class = owner_->method().quota_class, .retries = retries_});
  if (admission) return *admission;
  if (!check.allows()) std::exchange(owner_, nullptr)->deny(check);
  refuse(admission.error());
  return std::nullopt;
}

// Checks first that the claim would be admitted, so that no lease is granted for a claim that is then refused.
void Claims::Claim::grant_lease() {
  const std::optional<Permit> for_claim = admit(CommandKind::kTxn, encode());
  if (!for_claim) return;
  if (for_claim->charge().kind == WriteKind::kRefused) return write(*for_claim, {.kind = CommandKind::kTxn}, encode());
  const int64_t seconds = std::max(kDefaultClaimTtlSeconds, context().ttl_seconds_min());
  std::string body;
  keyspace::append_int64_field(body, 1, seconds);
  keyspace::append_int64_field(body, 2, lease_.value());
  const std::optional<Permit> permit = admit(CommandKind::kLeaseGrant, body);
  if (!permit) return;
  write(*permit, {.kind = CommandKind::kLeaseGrant, .lease = lease_, .ttl_ms = seconds * 1000}, body);
}

void Claims::Claim::put_claim_key() {
  stage_ = Stage::kPuttingClaimKey;
  const std::string claim = encode();
  if (const std::optional<Permit> permit = admit(CommandKind::kTxn, claim))
    write(*permit, {.kind = CommandKind::kTxn}, claim);
}

void Claims::Claim::on_applied(node::RequestId, const keyspace::Reply& reply) {
  request_id_ = 0;
  if (reply.error == ErrorId::kAuthOldRevision && owner_ != nullptr) {
    ++retries_;
    return stage_ == Stage::kGrantingLease ? grant_lease() : put_claim_key();
  }
  switch (stage_) {
    case Stage::kGrantingLease:
      if (owner_ == nullptr) {
        destroy_claim();  // the new lease has no keys and will simply expire
      } else if (reply.error != ErrorId::kNone) {
        refuse(reply.error);
      } else {
        put_claim_key();
      }
      return;
    case Stage::kPuttingClaimKey:
      if (reply.error != ErrorId::kNone) {
        refuse(reply.error);
      } else {
        on_put(reply.revision);
      }
      return;
    case Stage::kReleasing:
      destroy_claim();
      return;
    case Stage::kWaitingInQueue:
      break;
  }
  UNREACHABLE();
}

// This runs right after the entry is applied, so the claim's key must exist.
void Claims::Claim::on_put(Revision revision) {
  const keyspace::KeyspaceView view(context().keyspace());
  const std::optional<keyspace::KeyValue> own = view.get(key_);
  ASSERT(own);
  create_revision_ = own->create;
  if (owner_ == nullptr) {
    REACHED(claim_cancelled_while_put);
    if (own->create == revision && own->version == 1) {
      release();
    } else {
      destroy_claim();  // the key existed before this call, so it belongs to another call
    }
    return;
  }
  stage_ = Stage::kWaitingInQueue;
  const ClaimQueue::Outcome outcome = claims_.queue_.wait(view, id_, prefix_, key_, create_revision_);
  if (outcome != ClaimQueue::Outcome::kWaiting) on_queue_outcome(outcome);
}

void Claims::Claim::on_queue_outcome(ClaimQueue::Outcome outcome) {
  Owner& owner = *std::exchange(owner_, nullptr);
  if (outcome == ClaimQueue::Outcome::kGranted) {
    // The permission may have been revoked during the wait. A caller from before access control has lost none.
    access::Check check = owner.check_caller();
    const ErrorId error = check.require_read_write_below(name_).error();
    if (error == ErrorId::kPermissionDenied || error == ErrorId::kInvalidAuthToken ||
        error == ErrorId::kNamespaceClosed) {
      owner.deny(check);
      return release();
    }
    owner.on_claim_granted(
        {.key = key_, .create = create_revision_, .lease = lease_, .revision = context().keyspace().revision()});
  } else {
    owner.on_claim_lost(context().keyspace().lease(lease_).has_value());
  }
  destroy_claim();
}

void Claims::Claim::end_wait_if_moving() {
  const keyspace::Namespace* const space = context().keyspace().namespaces().of_name(name_);
  if (stage_ != Stage::kWaitingInQueue || space == nullptr || !space->move.blocks_writes()) return;
  REACHED(move_etcd_waiter_ended);
  Owner& owner = *owner_;
  cancel();
  owner.on_claim_refused(ErrorId::kNamespaceClosed);
}

// The key stays, as if this server had died. The client may repeat its call elsewhere with the same lease, and be
// granted that very key, which a late release from here would then delete under its holder.
void Claims::Claim::end_wait_and_keep_key() {
  if (stage_ != Stage::kWaitingInQueue) return;
  claims_.queue_.forget(id_);
  refuse(ErrorId::kNoLeader);
}

void Claims::Claim::refuse(ErrorId error) {
  if (Owner* owner = std::exchange(owner_, nullptr)) owner->on_claim_refused(error);
  destroy_claim();
}

void Claims::Claim::on_refused(node::RequestId, ErrorId error) {
  request_id_ = 0;
  if (stage_ != Stage::kReleasing) {
    refuse(error);
    return;
  }
  REACHED(claim_release_asked_again);
  context().timers().set(*this, context().now() + kInternalRetryDelay);
}

void Claims::Claim::cancel() {
  owner_ = nullptr;
  // If a command is in flight, its result handler does the clean-up.
  if (stage_ != Stage::kWaitingInQueue) return;
  claims_.queue_.forget(id_);
  release();
}

void Claims::Claim::release() {
  stage_ = Stage::kReleasing;
  write(Permit::of_cluster(), {.kind = CommandKind::kTxn}, coordination::encode_release(key_, create_revision_));
}

void Claims::Claim::on_timer(Instant now) {
  if (context().keyspace().is_busy()) {
    context().timers().set(*this, now + kInternalRetryDelay);
    return;
  }
  const keyspace::KeyspaceView view(context().keyspace());
  const std::optional<keyspace::KeyValue> own = view.get(key_);
  if (own && own->create == create_revision_) {
    release();
  } else {
    destroy_claim();  // the claim has already been deleted
  }
}

Claims::Claims(Context& context) : context_(context), recheck_job_(*this) {
  context_.stall_listeners().add(*this);
}

Claims::~Claims() {
  context_.stall_listeners().remove(*this);
  context_.jobs().stop(recheck_job_);
}

Claims::Id Claims::make(ClaimRequest request, Owner& owner) {
  if (claims_.size() >= kWaitingClaimsMax) {
    REACHED(claims_refused);
    owner.on_claim_refused(ErrorId::kTooManyRequests);
    return 0;
  }
  if (context_.accounts().has_namespaces() && !owner.check_caller().is_root() &&
      !admit_waiter(context_.keyspace(), context_.accounts(), request.name, request.lease)) {
    owner.on_claim_refused(ErrorId::kNamespaceWaiters);
    return 0;
  }
  const Id id = ++last_id_;
  Claim& claim = *claims_.emplace(id, std::make_unique<Claim>(*this, id, std::move(request), owner)).first->second;
  claim.begin();
  return id;
}

void Claims::cancel(Id id) {
  const auto found = claims_.find(id);
  if (found != claims_.end()) found->second->cancel();
}

void Claims::on_applied() {
  if (queue_.waiters() == 0) return;
  keyspace::Keyspace& keyspace = context_.keyspace();
  const auto is_namespace = [](const auto& record) { return record.key.starts_with(keyspace::kNamespaceRecordPrefix); };
  if (std::ranges::any_of(keyspace.effects().records, is_namespace)) end_waits_in_moving_namespaces();
  const keyspace::Store& store = keyspace.store();
  const uint64_t first = store.first_event_at_or_after(keyspace.effects().revision_before.value() + 1);
  if (first == store.events_end()) return;
  if (store.events_end() - first > kClaimEventsPerEntryMax) {
    recheck_all();
    return;
  }
  queue_.on_applied(keyspace::KeyspaceView(keyspace), keyspace::last_applied_changes(keyspace));
  apply_queue_decisions();
}

void Claims::end_waits_in_moving_namespaces() {
  if (context_.keyspace().namespaces().blocked_by_moves().empty()) return;
  tell_each(&Claim::end_wait_if_moving);
}

void Claims::on_stalled() {
  if (queue_.waiters() > 0) tell_each(&Claim::end_wait_and_keep_key);
}

void Claims::tell_each(void (Claim::*news)()) {
  std::vector<Id> ids;
  ids.reserve(claims_.size());
  for (const auto& [id, claim] : claims_) ids.push_back(id);
  std::ranges::sort(ids);
  for (const Id id : ids) {
    if (const auto found = claims_.find(id); found != claims_.end()) (*found->second.*news)();
  }
}

void Claims::before_state_replaced() {
  if (queue_.waiters() > 0) recheck_all();
}

void Claims::recheck_all() {
  REACHED(claims_rechecked);
  queue_.begin_recheck();
  context_.jobs().start(recheck_job_);
}

bool Claims::RecheckJob::run(uint32_t& units) {
  Context& context = claims_.context_;
  if (context.keyspace().is_busy()) return false;
  const bool done = claims_.queue_.recheck(keyspace::KeyspaceView(context.keyspace()), kClaimRechecksPerTurn);
  units = 0;
  claims_.apply_queue_decisions();
  return done;
}

void Claims::apply_queue_decisions() {
  for (const ClaimQueue::Decision& decision : queue_.take_decisions()) {
    const auto found = claims_.find(decision.waiter);
    ASSERT(found != claims_.end());
    found->second->on_queue_outcome(decision.outcome);
  }
}

}  // namespace conclave::api
