#include "coordination/inspection/session_calls.h"

#include <optional>
#include <utility>

#include <fmt/format.h>

#include "coordination/common/retired_sessions.h"
#include "coordination/inspection/named_calls.h"
#include "coordination/inspection/team_sessions.h"
#include "keyspace/tables/clearance.h"

namespace conclave::coordination {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using keyspace::GrpcCode;

constexpr uint32_t kClaimsPerStep = 32;
// Limits a page of sessions with details, because each session's details cost a round trip to the leader.
constexpr uint32_t kDetailedSessionsMax = 100;
// A page ends early at this size, because gRPC clients accept only 4 MiB by default.
constexpr size_t kPageBytesMax = size_t{1} << 20;

v1::Error no_such_session() {
  return native_error(GrpcCode::kNotFound, reason::kSessionExpired, "the session does not exist or has ended");
}

// The base of calls that add the remaining TTL and the claims to descriptions of sessions.
class SessionDetailsCall : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  [[nodiscard]] std::optional<v1::SessionDescription> describe(SessionId id) {
    std::optional<v1::SessionDescription> session = describe_session(view(), id);
    if (!session) return std::nullopt;
    session->set_address(host().address_of(session->session()));
    const access::UserId user = keyspace::user_of_session(host().keyspace().tables(), id);
    if (const access::Rights* const rights = host().access_rules().rights(user)) session->set_user(rights->name);
    return session;
  }
  enum class Progress : uint8_t { kAskedLeader, kOutOfUnits, kComplete };
  // Call this with the same session in each step until it is complete.
  [[nodiscard]] Progress add_details(v1::SessionDescription& session, uint32_t& units) {
    if (!remaining_ms_) {
      host().request_lease_ttl(LeaseId(session.session()));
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
  std::optional<int64_t> remaining_ms_;
  std::optional<SessionScan> scan_;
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
    user_ = request.user();
    wants_only_retired_ = request.retired();
    const uint32_t count_max = wants_details_ ? kDetailedSessionsMax : kListedSessionsMax;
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
    list_.set_partial(!host().check_caller().may_monitor());
    answer(list_.SerializeAsString());
    return true;
  }

 private:
  // Returns true when the page is full or no session is left.
  bool fill_page(uint32_t& units) {
    const auto& sessions = host().keyspace().tables().sessions();
    auto at = sessions.upper_bound(after_);
    for (; at != sessions.end() && units > 0; ++at) {
      spend_budget(units, 1);
      after_ = at->first;
      if (wants_only_retired_ && !is_retired(&at->second)) continue;
      std::optional<v1::SessionDescription> session = describe(at->first);
      if (!session) continue;  // the session has ended and is still being removed
      if (!user_.empty() && session->user() != user_) continue;
      access::Check caller = host().check_caller();
      if (!caller.may_monitor() && !require_describe_session(caller, at->second.lease).allows()) continue;
      if (list_.sessions_size() == page_size_) {
        list_.set_more(true);
        return true;
      }
      *list_.add_sessions() = std::move(*session);
    }
    return at == sessions.end();
  }

  SessionId after_;
  std::string user_;
  int page_size_ = 0;
  bool wants_details_ = false;
  bool wants_only_retired_ = false;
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
        !check(request.reason().size() <= kNoteBytesMax, "a reason has at most 256 bytes")) {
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
    host().write({.kind = CommandKind::kLeaseExpire}, body);
    return true;
  }
  void applied(const keyspace::Reply& reply) override {
    if (reply.error != ErrorId::kNone) {
      fail(native_error(reply.error));
    } else {
      host().log_forced_action(
          {.event = "session_killed", .name = fmt::format("{} {}", session_, description_), .reason = reason_});
      answer(v1::SessionKilled().SerializeAsString());
    }
  }

 private:
  SessionId session_;
  std::string reason_;
  std::string description_;
};

}  // namespace

constinit const InspectionFactory kDescribeSession = make_inspection<DescribeSessionCall>;
constinit const InspectionFactory kListSessions = make_inspection<ListSessionsCall>;
constinit const InspectionFactory kKillSession = make_inspection<KillSessionCall>;

}  // namespace conclave::coordination
