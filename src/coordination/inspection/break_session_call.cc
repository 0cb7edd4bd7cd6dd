// Ends a session without an overlap, by the mechanism of break_call.h: its client is asked to release what it holds,
// and after one TTL the leader stops renewing it. A session that holds something ends only by its expiry, so its lock
// delays apply. One that holds nothing ends at once.
#include <algorithm>
#include <deque>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/limits.h"
#include "base/mark.h"
#include "base/release_notice.h"
#include "coordination/claims/holders.h"
#include "coordination/claims/session_end.h"
#include "coordination/common/broken_sessions.h"
#include "coordination/common/recipe.h"
#include "coordination/inspection/break_call.h"
#include "coordination/inspection/named_calls.h"
#include "coordination/inspection/session_calls.h"
#include "coordination/inspection/team_sessions.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"

namespace conclave::coordination {
namespace {

// These keep a command within the limits of guards and of operations on records.
constexpr size_t kHoldingsPerCommand = 128;
constexpr size_t kSessionBreakGuardsMax = 256;
// A pass is repeated because a waiting claim may be granted before it is withdrawn. The passes only shorten the wait,
// so they may give up, as they must if the quota is full.
constexpr int kSessionBreakPassesMax = 4;

class BreakSessionCall final : public ReadModifyWriteCall {
 public:
  using ReadModifyWriteCall::ReadModifyWriteCall;

  void on_request(ByteView message) override {
    if (parse_request(message, request_) && check(request_.session() > 0, "a session id must be positive") &&
        check(request_.reason().size() <= kNoteBytesMax, "a reason has at most 256 bytes")) {
      lease_ = LeaseId(request_.session());
      read();
    }
  }
  void on_timer(Instant /*now*/) override { begin(); }

  bool run_step(uint32_t& units) override {
    const keyspace::Session* const session = view().session(session_of(lease_));
    if (session != nullptr && !outcome_.held()) plan();
    if (session == nullptr || request_.dry_run()) {
      answer(outcome_.SerializeAsString());
      return true;
    }
    description_ = session->description;
    // The break may be a repeat, or somebody else's may be ahead.
    if (!is_marked_ && is_being_broken(view(), lease_)) start_withdrawing();
    while (passes_left_ > 0) {
      if (units == 0) return false;
      spend_budget(units, kHoldingsPerCommand * kWorkUnitsPerClaim);
      if (CommandBuilder command; add_next_page(command)) {
        write_command(command.build());
        return true;
      }
    }
    is_marked_ ? end_if_idle(*session) : mark_once_released();
    return true;
  }

 protected:
  // Only the mark is needed. All other writes shorten the wait.
  [[nodiscard]] bool may_skip_write() const override { return !is_marking_; }
  void done() override {
    if (std::exchange(is_marking_, false)) {
      host().log_forced_action({.event = "session_killed",
                                .name = fmt::format("{} {}", session_of(lease_), description_),
                                .reason = request_.reason()});
    }
    begin();
  }

 private:
  struct AskedClaim {
    std::string key;
    Revision token;
  };

  void plan() {
    const Duration ttl = std::chrono::milliseconds(view().lease(lease_).value_or(keyspace::LeaseInfo()).ttl_ms);
    outcome_.set_held(true);
    outcome_.set_wait_ms(to_milliseconds(ttl + expiry_after(ttl)));
    mark_at_ = host().now() + ttl;
  }

  void start_withdrawing() {
    is_marked_ = true;
    passes_left_ = kSessionBreakPassesMax;
    next_key_ = "";
    has_pass_written_ = false;
  }

  // Takes one step of a pass over the session's keys and offers. Returns whether it has added anything.
  bool add_next_page(CommandBuilder& command) {
    const bool has_added = next_key_ ? add_claims(command) : is_marked_ && add_offers(command);
    has_pass_written_ |= has_added;
    if (!has_added && !next_key_ && !next_record_) {
      passes_left_ = std::exchange(has_pass_written_, false) ? passes_left_ - 1 : 0;
      next_key_ = "";
    }
    return has_added;
  }

  bool add_claims(CommandBuilder& command) {
    const keyspace::KeyspaceView state = view();
    const std::vector<std::string> keys = state.lease_keys(lease_, *next_key_, kHoldingsPerCommand + 1);
    size_t guards = 0;
    size_t count = 0;
    for (; count < std::min(keys.size(), kHoldingsPerCommand) && guards < kSessionBreakGuardsMax; ++count) {
      const std::optional<keyspace::KeyValue> claim = state.get(keys[count]);
      if (!claim || !is_on_original_lease(*claim) || validate_name(name_of(claim->key))) continue;
      // Before the mark, its client would only ask again.
      CommandBuilder unused;
      const size_t blockers = withdraw_if_waiting(state, *claim, is_marked_ ? command : unused);
      if (blockers == 0) guards += ask_holder(*claim, command) ? 1U : 0U;
      if (is_marked_) guards += blockers;
    }
    next_key_ = count < keys.size() ? std::optional(keys[count]) : std::nullopt;
    if (!next_key_ && is_marked_) next_record_ = "";
    return guards > 0;
  }

  // Returns false if the holder has been asked already.
  bool ask_holder(const keyspace::KeyValue& claim, CommandBuilder& command) {
    if (!is_marked_) asked_.push_back({.key = std::string(claim.key), .token = claim.create});
    const auto put_if_new = [&](const std::string& key, const ReleaseRequestRecord& request) {
      const keyspace::Record* const earlier = view().system_record(key);
      const std::string value = encode(request);
      if (earlier != nullptr && earlier->value == value) return false;
      command.if_create_revision(claim.key, claim.create).put_record(key, value, lease_);
      return true;
    };
    const int64_t token = claim.create.value();
    const bool is_asked = put_if_new(release_request_record_key(claim.key),
                                     {.token = token, .note = forced_release_notice(request_.reason(), kNoteBytesMax)});
    // With this record, the history says who has broken the claim, and why.
    const bool is_noted = is_marked_ && put_if_new(expire_record_key(claim.key),
                                                   {.token = token, .forced = true, .note = request_.reason()});
    return is_asked || is_noted;
  }

  // The leader chooses by these records who gets a term, a task or an item.
  bool add_offers(CommandBuilder& command) {
    if (!next_record_) return false;
    const std::string from = *std::exchange(next_record_, std::nullopt);
    size_t count = 0;
    bool has_added = false;
    view().scan_lease_records(lease_, from, kHoldingsPerCommand + 1, [&](ByteView key, const keyspace::Record& record) {
      WorkerRecord worker;
      if (++count > kHoldingsPerCommand) {
        next_record_ = key;
      } else if (key.starts_with(kCandidateRecordPrefix) || key.starts_with(kConsumerRecordPrefix)) {
        command.if_record_written_at(key, record.last_write_index).erase_record(key);
        has_added = true;
      } else if (key.starts_with(kWorkerRecordPrefix) && decode(record.value, worker) && worker.capacity > 0) {
        worker.capacity = 0;
        command.if_record_written_at(key, record.last_write_index).put_record(key, encode(worker), lease_);
        has_added = true;
      }
      return true;
    });
    return has_added;
  }

  void mark_once_released() {
    const auto is_held = [this](const AskedClaim& asked) {
      const std::optional<keyspace::KeyValue> claim = view().get(asked.key);
      return claim && claim->create == asked.token;
    };
    while (!asked_.empty() && !is_held(asked_.front())) asked_.pop_front();
    if (!asked_.empty() && host().now() < mark_at_)
      return host().wait_for_deletion(asked_.front().key, host().now() + kBreakPollInterval);
    // The caller may have been signed out during the wait, or the session may have taken something of another team.
    access::Check caller = host().check_caller();
    if (const keyspace::ErrorId error = require_end_session(caller, lease_).error();
        error != keyspace::ErrorId::kNone) {
      const bool may_log_in_again = error == keyspace::ErrorId::kInvalidAuthToken;
      return fail(native_error(may_log_in_again ? retryable_refusal_of(error) : refusal_of(error)));
    }
    is_marking_ = true;
    const ReleaseRequestRecord mark{.forced = true, .note = request_.reason()};
    write_command(CommandBuilder().put_record(broken_session_record_key(lease_), encode(mark), lease_).build());
  }

  [[nodiscard]] bool has_record(std::string_view kind) {
    bool is_found = false;
    view().scan_lease_records(lease_, kind, 1, [&](ByteView key, const keyspace::Record& /*record*/) {
      is_found = key.starts_with(kind);
      return false;
    });
    return is_found;
  }

  void end_if_idle(const keyspace::Session& session) {
    const std::vector<std::string> keys = view().lease_keys(lease_, {}, 1);
    const Instant next_look = host().now() + kBreakPollInterval;
    if (!keys.empty()) return host().wait_for_deletion(keys.front(), next_look);
    // The end takes two writes. A third at once would spin while they are refused.
    if (has_record(kCandidateRecordPrefix) || has_record(kConsumerRecordPrefix) || ++end_steps_ % 3 == 0)
      return host().set_timer(next_look);
    if (session.incarnation < kProtocolNumberMax) {
      // A server that has not seen the mark may have proposed an Acquire, which could be granted between this look and
      // the end. An empty command of the last possible incarnation makes every later one of the session fail.
      return host().write({.kind = keyspace::CommandKind::kInternal,
                           .session = session.id,
                           .incarnation = kProtocolNumberMax,
                           .sequence = 1},
                          CommandBuilder().build());
    }
    REACHED(session_break_ends_early);
    std::string body;
    keyspace::encode_expire({lease_}, body);
    host().write({.kind = keyspace::CommandKind::kLeaseExpire}, body);
  }

  v1::BreakSession request_;
  v1::BreakOutcome outcome_;
  LeaseId lease_;
  std::string description_;
  std::deque<AskedClaim> asked_;
  Instant mark_at_;
  uint64_t end_steps_ = 0;
  bool is_marking_ = false;
  bool is_marked_ = false;  // the leader no longer renews the session, and it can ask for nothing more

  int passes_left_ = kSessionBreakPassesMax;
  bool has_pass_written_ = false;
  std::optional<std::string> next_key_ = "";
  std::optional<std::string> next_record_;
};

}  // namespace

constinit const InspectionFactory kBreakSession = make_inspection<BreakSessionCall>;

}  // namespace conclave::coordination
