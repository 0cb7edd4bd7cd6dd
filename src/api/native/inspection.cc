#include "api/native/inspection.h"

#include <algorithm>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "api/native/inspection_call.h"
#include "base/assert.h"
#include "base/mark.h"
#include "coordination/lock/claim_record.h"
#include "coordination/lock/listing.h"
#include "coordination/lock/owned_claim.h"
#include "coordination/recipe.h"
#include "keyspace/interface.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::GrpcCode;

// The batch sizes of scans. A key costs one unit of work, and describing a claim costs more.
constexpr uint32_t kKeysPerStep = 256;
constexpr uint32_t kClaimsPerStep = 32;
constexpr uint32_t kWorkUnitsPerClaim = 8;

// Limits a page of sessions with details, because each session's details cost a round trip to the leader.
constexpr uint32_t kDetailedSessionsMax = 100;
// A page ends early at this size, because gRPC clients accept only 4 MiB by default.
constexpr size_t kPageBytesMax = size_t{1} << 20;

constexpr std::string_view kNotHeldReason = "NOT_HELD";
constexpr std::string_view kNotASessionReason = "NOT_A_SESSION";

v1::Error no_such_session() {
  return native_error(GrpcCode::kNotFound, kSessionExpiredReason, "the session does not exist or has ended");
}

// ---- Sessions ----

// The base of calls that add the remaining TTL and the claims to descriptions of sessions.
class SessionDetailsCall : public InspectionCall {
 public:
  SessionDetailsCall(Context& context, const SessionStreams& streams, net::ServerCall& wire, Method method)
      : InspectionCall(context, wire, method), streams_(streams) {}

 protected:
  [[nodiscard]] std::optional<v1::SessionDescription> describe(SessionId id) {
    std::optional<v1::SessionDescription> session = coordination::describe_session(view(), id);
    if (session) session->set_address(streams_.address_of(session->session()));
    return session;
  }
  enum class Progress : uint8_t { kAskedLeader, kOutOfUnits, kComplete };
  // Call this with the same session in each step until it is complete.
  [[nodiscard]] Progress add_details(v1::SessionDescription& session, uint32_t& units) {
    if (!remaining_ms_) {
      request_lease_ttl(LeaseId(session.session()));
      return Progress::kAskedLeader;
    }
    if (!scan_) scan_.emplace(SessionId(static_cast<uint64_t>(session.session())));
    while (units > 0) {
      spend_budget(units, kClaimsPerStep * kWorkUnitsPerClaim);
      if (!scan_->step(view(), kClaimsPerStep, session)) continue;
      session.set_remaining_ms(*std::exchange(remaining_ms_, std::nullopt));
      scan_.reset();
      return Progress::kComplete;
    }
    return Progress::kOutOfUnits;
  }
  void on_lease_ttl(int64_t left_ms) final {
    remaining_ms_ = left_ms;
    begin();
  }

 private:
  const SessionStreams& streams_;
  std::optional<int64_t> remaining_ms_;
  std::optional<coordination::SessionScan> scan_;
};

class DescribeSessionCall final : public SessionDetailsCall {
 public:
  using SessionDetailsCall::SessionDetailsCall;

 protected:
  void on_request(ByteView message) override {
    v1::DescribeSession request;
    if (!parse_request(message, request)) return;
    if (!check(request.session() > 0, "a session id must be positive")) return;
    session_ = SessionId(static_cast<uint64_t>(request.session()));
    read();
  }
  bool run_step(uint32_t& units) override {
    if (!description_) description_ = describe(session_);
    if (!description_) {
      fail(no_such_session());
      return true;
    }
    const Progress progress = add_details(*description_, units);
    if (progress == Progress::kComplete) answer(description_->SerializeAsString());
    return progress != Progress::kOutOfUnits;
  }

 private:
  SessionId session_;
  std::optional<v1::SessionDescription> description_;
};

class ListSessionsCall final : public SessionDetailsCall {
 public:
  using SessionDetailsCall::SessionDetailsCall;

 protected:
  void on_request(ByteView message) override {
    v1::ListSessions request;
    if (!parse_request(message, request)) return;
    wants_details_ = request.details();
    const uint32_t count_max = wants_details_ ? kDetailedSessionsMax : coordination::kListedSessionsMax;
    if (!check(request.after() >= 0, "a session id must be positive")) return;
    if (!check(request.count() <= count_max, wants_details_ ? "at most 100 sessions with details fit into one page"
                                                            : "at most 1,000 sessions fit into one page"))
      return;
    after_ = SessionId(static_cast<uint64_t>(request.after()));
    page_size_ = static_cast<int>(request.count() == 0 ? count_max : request.count());
    read();
  }
  bool run_step(uint32_t& units) override {
    if (!is_page_filled_) is_page_filled_ = fill_page(units);
    if (!is_page_filled_) return false;
    while (wants_details_ && detailed_count_ < list_.sessions_size()) {
      v1::SessionDescription& session = *list_.mutable_sessions(detailed_count_);
      const Progress progress = add_details(session, units);
      if (progress != Progress::kComplete) return progress == Progress::kAskedLeader;
      ++detailed_count_;
      detailed_bytes_ += session.ByteSizeLong();
      if (detailed_bytes_ < kPageBytesMax || detailed_count_ == list_.sessions_size()) continue;
      list_.mutable_sessions()->DeleteSubrange(detailed_count_, list_.sessions_size() - detailed_count_);
      list_.set_more(true);
    }
    answer(list_.SerializeAsString());
    return true;
  }

 private:
  // Returns true when the page is full or no session is left.
  bool fill_page(uint32_t& units) {
    const auto& sessions = context().keyspace().tables().sessions();
    auto at = sessions.upper_bound(after_);
    for (; at != sessions.end() && units > 0; ++at) {
      spend_budget(units, 1);
      after_ = at->first;
      std::optional<v1::SessionDescription> session = describe(at->first);
      if (!session) continue;  // the session has ended and is still being removed
      if (!check_caller().require_read_lease(at->second.lease).allows()) continue;
      if (list_.sessions_size() == page_size_) {
        list_.set_more(true);
        return true;
      }
      *list_.add_sessions() = std::move(*session);
    }
    return at == sessions.end();
  }

  SessionId after_;
  int page_size_ = 0;
  bool wants_details_ = false;
  bool is_page_filled_ = false;
  int detailed_count_ = 0;
  size_t detailed_bytes_ = 0;
  v1::SessionList list_;
};

// Ends a session with the same command that expires leases.
class KillSessionCall final : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  void on_request(ByteView message) override {
    v1::KillSession request;
    if (!parse_request(message, request)) return;
    if (!check(request.session() > 0, "a session id must be positive") ||
        !check(request.reason().size() <= coordination::kNoteBytesMax, "a reason has at most 256 bytes")) {
      return;
    }
    session_ = SessionId(static_cast<uint64_t>(request.session()));
    reason_ = request.reason();
    read();
  }
  bool run_step(uint32_t&) override {
    const keyspace::Session* session = view().session(session_);
    if (session == nullptr) {
      fail(no_such_session());
      return true;
    }
    description_ = session->description;
    std::string body;
    keyspace::encode_expire({session->lease}, body);
    write_command({.kind = CommandKind::kLeaseExpire}, body);
    return true;
  }
  void applied(const keyspace::Reply& reply) override {
    if (reply.error != ErrorId::kNone) {
      fail(native_error(reply.error));
    } else {
      log_forced_action(
          {.event = "session_killed", .name = fmt::format("{} {}", session_, description_), .reason = reason_});
      answer(v1::SessionKilled().SerializeAsString());
    }
  }

 private:
  SessionId session_;
  std::string reason_;
  std::string description_;
};

// ---- Locks and elections ----

void add_age(Context& context, const std::string& name, v1::LockClaim& claim) {
  context.ages().of_claim(context.now(), name, Revision(claim.token())).write_to(claim);
  // A claim is in its lock delay if it has been moved away from the lease whose id is in its key.
  const std::optional<keyspace::KeyValue> key = keyspace::KeyspaceView(context.keyspace()).get(claim.key());
  claim.set_is_delayed(key && key->version > 1 && !coordination::is_on_original_lease(*key) &&
                       parse_hex(key->key.substr(coordination::name_of(key->key).size() + 1)));
}

v1::LockDescription with_ages(Context& context, v1::LockDescription lock) {
  if (lock.has_owner()) add_age(context, lock.name(), *lock.mutable_owner());
  for (v1::LockClaim& claim : *lock.mutable_holders()) add_age(context, lock.name(), claim);
  for (v1::LockClaim& claim : *lock.mutable_waiters()) add_age(context, lock.name(), claim);
  return lock;
}

v1::ElectionDescription with_leader_details(Context& context, v1::ElectionDescription election) {
  const v1::Leadership& leader = election.leader();
  if (leader.token() == 0) return election;
  context.ages().of_claim(context.now(), election.name(), Revision(leader.token())).write_to(election);
  if (const keyspace::Session* session =
          context.keyspace().session(coordination::session_of(LeaseId(leader.lease())))) {
    election.set_leader_description(session->description);
  }
  return election;
}

// The base of calls whose request names one lock or election.
template <class Request>
class NamedResourceCall : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  void on_request(ByteView message) final {
    if (parse_request(message, request_) && check_name(request_.name()) && validate_request()) read();
  }
  // Validates the rest of the request. If it returns false, it must have ended the call.
  [[nodiscard]] virtual bool validate_request() { return true; }
  [[nodiscard]] const Request& request() const { return request_; }

 private:
  Request request_;
};

class ValidateLockCall final : public NamedResourceCall<v1::ValidateLock> {
 public:
  using NamedResourceCall::NamedResourceCall;

 protected:
  bool run_step(uint32_t&) override {
    answer(coordination::validity_of(view(), request().name(), request().token()).SerializeAsString());
    return true;
  }
};

class LeaderOfElectionCall final : public NamedResourceCall<v1::GetLeader> {
 public:
  using NamedResourceCall::NamedResourceCall;

 protected:
  bool run_step(uint32_t&) override {
    answer(coordination::leadership_of(view(), request().name()).SerializeAsString());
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
      spend_budget(units, kKeysPerStep);
      if (!scan_->step(view(), kKeysPerStep)) continue;
      answer(with_ages(context(), scan_->lock(view())).SerializeAsString());
      return true;
    }
    return false;
  }

 private:
  std::optional<coordination::ClaimScan> scan_;
};

class DescribeElectionCall final : public NamedResourceCall<v1::DescribeElection> {
 public:
  using NamedResourceCall::NamedResourceCall;

 protected:
  bool run_step(uint32_t& units) override {
    if (!claim_scan_) {
      claim_scan_.emplace(request().name());
      candidate_scan_.emplace(request().name());
    }
    while (units > 0) {
      spend_budget(units, kKeysPerStep);
      if (!has_scanned_claims_) {
        has_scanned_claims_ = claim_scan_->step(view(), kKeysPerStep);
      } else if (candidate_scan_->step(view(), kKeysPerStep)) {
        v1::ElectionDescription election = claim_scan_->election(view());
        candidate_scan_->describe(view(), election);
        answer(with_leader_details(context(), std::move(election)).SerializeAsString());
        return true;
      }
    }
    return false;
  }

 private:
  std::optional<coordination::ClaimScan> claim_scan_;
  std::optional<coordination::CandidateScan> candidate_scan_;
  bool has_scanned_claims_ = false;
};

// Lists locks or elections in order, each with its holder.
template <class Request, class List>
class ListNamesCall : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  using FoundName = coordination::NameScan::FoundName;
  [[nodiscard]] virtual coordination::NameScan::NameKind name_kind() const = 0;
  // Returns whether add() may leave out names.
  [[nodiscard]] virtual bool has_filter() const { return false; }
  enum class AddResult : uint8_t { kAdded, kLeftOut, kNeedsAnotherStep };
  [[nodiscard]] virtual AddResult add(const FoundName& name, List& list) = 0;
  [[nodiscard]] const Request& request() const { return request_; }

  void on_request(ByteView message) final {
    if (!parse_request(message, request_) || !check_page(request_)) return;
    scan_after(request_.after());
    read();
  }
  bool run_step(uint32_t& units) final {
    while (units > 0) {
      if (!found_names_) {
        spend_budget(units, kKeysPerStep);
        if (scan_->step(view(), kKeysPerStep)) found_names_ = scan_->found();
        continue;
      }
      const bool has_found_names_left = next_name_ < found_names_->size();
      if (added_count_ == page_size_of(request_) || (!has_found_names_left && !scan_->has_more())) {
        list_.set_more(has_found_names_left || scan_->has_more());
        answer(list_.SerializeAsString());
        return true;
      }
      if (has_found_names_left) {
        const AddResult result = add((*found_names_)[next_name_], list_);
        spend_budget(units, result == AddResult::kNeedsAnotherStep ? kKeysPerStep : kWorkUnitsPerClaim);
        if (result != AddResult::kNeedsAnotherStep) ++next_name_;
        if (result == AddResult::kAdded) ++added_count_;
      } else {
        scan_after(found_names_->back().name);
      }
    }
    return false;
  }

 private:
  void scan_after(std::string name) {
    scan_.emplace(coordination::NameScan::Options{
        .name_kind = name_kind(),
        .prefix = request_.prefix(),
        .after = std::move(name),
        .count = has_filter() ? coordination::kListedNamesMax : page_size_of(request_)});
    found_names_.reset();
    next_name_ = 0;
  }

  Request request_;
  std::optional<coordination::NameScan> scan_;
  std::optional<std::vector<FoundName>> found_names_;  // unset until the scan is complete
  size_t next_name_ = 0;
  size_t added_count_ = 0;
  List list_;
};

class ListLocksCall final : public ListNamesCall<v1::ListLocks, v1::LockList> {
 public:
  using ListNamesCall::ListNamesCall;

 protected:
  coordination::NameScan::NameKind name_kind() const override { return coordination::NameScan::NameKind::kLocks; }
  bool has_filter() const override { return request().only_waited_for(); }
  AddResult add(const FoundName& name, v1::LockList& list) override {
    if (has_filter() && name.claims < 2) return AddResult::kLeftOut;
    if (claim_scan_ && !claim_scan_->step(view(), kKeysPerStep)) return AddResult::kNeedsAnotherStep;
    v1::LockDescription lock = coordination::describe_lock(view(), name);
    if (claim_scan_) {
      lock.set_waiting(claim_scan_->lock(view()).waiting());
      claim_scan_.reset();
    } else if (static_cast<size_t>(lock.holding()) == coordination::kListedWaitersMax && lock.waiting() > 0) {
      // The count of holders has reached its cap, so some of the other claims may be holders too.
      claim_scan_.emplace(name.name);
      return AddResult::kNeedsAnotherStep;
    }
    if (has_filter() && lock.waiting() == 0) return AddResult::kLeftOut;
    *list.add_locks() = with_ages(context(), std::move(lock));
    return AddResult::kAdded;
  }

 private:
  std::optional<coordination::ClaimScan> claim_scan_;
};

class ListElectionsCall final : public ListNamesCall<v1::ListElections, v1::ElectionList> {
 public:
  using ListNamesCall::ListNamesCall;

 protected:
  coordination::NameScan::NameKind name_kind() const override { return coordination::NameScan::NameKind::kElections; }
  AddResult add(const FoundName& name, v1::ElectionList& list) override {
    v1::ElectionDescription election = coordination::describe_election(view(), name);
    election.set_waiting(count_candidates(name.name));
    *list.add_elections() = with_leader_details(context(), std::move(election));
    return AddResult::kAdded;
  }

 private:
  [[nodiscard]] int64_t count_candidates(const std::string& name) {
    const std::string prefix = std::string(coordination::kCandidateRecordPrefix) + name + '\0';
    int64_t count = 0;
    view().scan_records(prefix, prefix, coordination::kListedWaitersMax, [&count](ByteView, const keyspace::Record&) {
      ++count;
      return true;
    });
    return count;
  }
};

// ---- Requested and forced releases ----

class RequestReleaseCall final : public NamedResourceCall<v1::RequestReleaseOfLock> {
 public:
  using NamedResourceCall::NamedResourceCall;

 protected:
  bool validate_request() override {
    return check(request().note().size() <= coordination::kNoteBytesMax, "a note has at most 256 bytes") &&
           check(request().token() >= 0, "a token must be positive");
  }
  bool run_step(uint32_t&) override {
    claim_ = coordination::owned_claim_of(view(), request().name(), request().token());
    if (!claim_) {
      fail_as_not_held();
    } else if (!claim_->is_session) {
      fail(native_error(GrpcCode::kFailedPrecondition, kNotASessionReason,
                        fmt::format("{} is held by a client of etcd's recipe, which cannot be asked", claim_->key)));
    } else {
      write_command(coordination::encode_release_request(*claim_, request().note()));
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
    fail(native_error(GrpcCode::kNotFound, kNotHeldReason, fmt::format("nobody holds {}", request().name())));
  }
  std::optional<coordination::OwnedClaim> claim_;
};

// Asks the holder to release the lock, waits for a grace period, and then deletes the claim. If the operator cancels
// the call first, the claim stays.
class ForceReleaseCall final : public NamedResourceCall<v1::ForceReleaseLock>, public TimerTarget {
 public:
  using NamedResourceCall::NamedResourceCall;

  void on_timer(Instant now) override {
    if (context().keyspace().is_busy()) {
      context().timers().set(*this, now + kReleasePollInterval);
      return;
    }
    const std::optional<keyspace::KeyValue> claim = view().get(claim_->key);
    if (!claim || claim->create != claim_->create) {
      end(true);
    } else if (now >= force_at_) {
      force_release();
    } else {
      context().timers().set(*this, std::min(now + kReleasePollInterval, force_at_));
    }
  }

 protected:
  bool validate_request() override {
    return check(request().token() > 0, "a token must be positive") &&
           check(request().reason().size() <= coordination::kNoteBytesMax, "a reason has at most 256 bytes");
  }
  bool run_step(uint32_t&) override {
    claim_ = coordination::owned_claim_of(view(), request().name(), request().token());
    if (!claim_) {
      end(false);
      return true;
    }
    const std::optional<keyspace::LeaseInfo> lease = view().lease(claim_->lease);
    if (request().now() || !lease) {
      force_release();
      return true;
    }
    grace_period_ = std::chrono::milliseconds(lease->ttl_ms);
    if (claim_->is_session) {
      write_command(coordination::encode_release_request(*claim_, request().reason()));
    } else {
      start_grace_period();
    }
    return true;
  }
  void applied(const keyspace::Reply& reply) override {
    const bool is_gone = reply.error == ErrorId::kGuardFailed || reply.error == ErrorId::kLeaseNotFound;
    if (is_gone) {
      // The claim was released or lost after we read it.
      end(was_release_requested_);
    } else if (reply.error != ErrorId::kNone) {
      fail(native_error(reply.error));
    } else if (is_forced_) {
      log_forced_action({.event = "lock_forced",
                         .name = request().name(),
                         .token = request().token(),
                         .reason = request().reason(),
                         .description = holder_description_});
      end(true);
    } else {
      start_grace_period();
    }
  }
  void on_closed() override {
    context().timers().stop(*this);
    NamedResourceCall::on_closed();
  }

 private:
  void start_grace_period() {
    was_release_requested_ = true;
    force_at_ = context().now() + grace_period_;
    context().timers().set(*this, context().now() + kReleasePollInterval);
  }
  void force_release() {
    REACHED(claim_forced);
    is_forced_ = true;
    if (const auto claim = view().get(claim_->key))
      holder_description_ = coordination::lock_claim_of(view(), *claim).description();
    write_command(coordination::encode_forced_release(*claim_, request().reason()));
  }
  void end(bool held) {
    v1::Released released;
    released.set_held(held);
    answer(released.SerializeAsString());
  }

  std::optional<coordination::OwnedClaim> claim_;
  std::string holder_description_;
  Duration grace_period_{};
  Instant force_at_ = kNever;
  bool was_release_requested_ = false;  // the holder has been asked to release the lock
  bool is_forced_ = false;
};

}  // namespace

std::unique_ptr<net::CallHandler> make_inspection_call(Context& context, const SessionStreams& streams,
                                                       net::ServerCall& wire, Method method) {
  switch (method) {
    case Method::kSessionsDescribe:
      return std::make_unique<DescribeSessionCall>(context, streams, wire, method);
    case Method::kSessionsList:
      return std::make_unique<ListSessionsCall>(context, streams, wire, method);
    case Method::kSessionsKill:
      return std::make_unique<KillSessionCall>(context, wire, method);
    case Method::kLocksValidate:
      return std::make_unique<ValidateLockCall>(context, wire, method);
    case Method::kLocksDescribe:
      return std::make_unique<DescribeLockCall>(context, wire, method);
    case Method::kLocksList:
      return std::make_unique<ListLocksCall>(context, wire, method);
    case Method::kLocksForceRelease:
      return std::make_unique<ForceReleaseCall>(context, wire, method);
    case Method::kLocksRequestRelease:
      return std::make_unique<RequestReleaseCall>(context, wire, method);
    case Method::kElectionsLeader:
      return std::make_unique<LeaderOfElectionCall>(context, wire, method);
    case Method::kElectionsDescribe:
      return std::make_unique<DescribeElectionCall>(context, wire, method);
    case Method::kElectionsList:
      return std::make_unique<ListElectionsCall>(context, wire, method);
    default:
      UNREACHABLE();
  }
}

}  // namespace conclave::api
