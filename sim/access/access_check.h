// AccessCheck is the oracle of the `access` suite. It tracks users, roles and each lease's keys along the committed
// log, and judges every call with a separate implementation of the rules (sim/access/access_rules.h):
//   - a write takes effect only if the state right before its entry allows it, and a refused one never does;
//   - a call succeeds only if some state during the call allows it, and is refused only if some such state forbids it.
//     Releasing what the caller holds needs no permission, so it is never refused;
//   - a serializable read or a watch may also be allowed by the older state of the server that answers it;
//   - an event reaches a watcher only if the watcher had the right at or after the event's entry;
//   - a login succeeds only with a password that the user had during the call;
//   - a change of the rules that is acknowledged can be seen in them.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "access/records.h"
#include "sim/access/access_rules.h"
#include "sim/node/node_check.h"
#include "sim/run/runner.h"

namespace conclave::sim {

struct AccessRequest {
  std::string path;
  std::string message;
  Caller caller;
  RequiredPermissions required_permissions;
  // For a write whose log entry is checked, the AccessCheck::entry_name() of that entry.
  std::string entry;
  bool is_serializable = false;
  // For a request that changes the rules, returns whether the given rules reflect the change.
  std::function<bool(const AccessRules&)> is_reflected_in;
};

enum class AccessOutcome : uint8_t {
  kAllowed,
  kRefused,  // denied by access control
  kFailed,   // failed for another reason, without effect
  kUnknown,
};

class AccessCheck final : public NodeCheck::Observer {
 public:
  struct Call {
    AccessRequest request;
    NodeId server;
    // When the call began: the highest index that any server had applied, and the called server's applied index.
    LogIndex start_index;
    LogIndex server_start_index;
    // Whether some state since the call began allowed the call, and whether some state forbade it.
    bool was_allowed = false;
    bool was_forbidden = false;
    uint64_t applied_entry_count = 0;
    bool took_effect = false;
    AccessOutcome outcome = AccessOutcome::kUnknown;
  };

  AccessCheck(NodeCheck& check, RunResult& result);
  void expect_other_writers() { is_only_writer_ = false; }

  // --- The current state. References to rules are valid until the next entry is applied.
  [[nodiscard]] const AccessRules& rules() const { return rule_versions_.back().rules; }
  [[nodiscard]] const AccessRules& rules_at(LogIndex index) const { return versions_since(index).front().rules; }
  [[nodiscard]] int64_t revision() const { return index_by_revision_.empty() ? 1 : index_by_revision_.rbegin()->first; }
  [[nodiscard]] bool allows(const Caller& caller, const RequiredPermissions& required_permissions) const;
  // The callback runs while a server applies an entry, so it must only schedule work for later.
  void on_rules_changed(std::function<void()> callback) { on_rules_changed_ = std::move(callback); }

  // --- Calls.
  // A log entry does not name its caller, so it is matched to a call by its body, or by its session and sequence.
  [[nodiscard]] static std::string entry_name(const keyspace::CommandHeader& header, const std::string& body);
  // Returns null if the request must not be sent, because its log entry could be mistaken for an undecided call's.
  [[nodiscard]] std::shared_ptr<Call> begin(AccessRequest request, NodeId server, LogIndex applied);
  void end(const std::shared_ptr<Call>& call, AccessOutcome outcome);
  // Checks a watch event that the server sent when it had applied the log up to `applied`.
  void check_watch_event(const Call& watch, int64_t revision, LogIndex applied);
  // Records that the operator is about to give a user this password.
  void note_password(const std::string& password) { passwords_.push_back(password); }
  // Records a successful login. Returns its token's generation, or nullopt if the generation changed during the call.
  [[nodiscard]] std::optional<uint64_t> note_login(const Call& call, const std::string& name,
                                                   const std::string& password);

  // --- NodeCheck::Observer.
  void on_command(const NodeCheck::AppliedCommand& command) override;
  void on_event(int64_t revision, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId, bool) override {}

 private:
  struct RulesVersion {
    LogIndex index;  // the log entry that produced these rules
    AccessRules rules;
  };
  struct SessionOwnership {
    uint64_t user = 0;
    bool adopted_session = false;  // the session was opened without a user
  };

  // Returns the session's owner if the caller may not act for that user, and null otherwise.
  [[nodiscard]] const SessionOwnership* foreign_owner(const Caller& caller, int64_t session) const;
  // Returns the version of the rules that is in force at this log index, and all later versions.
  [[nodiscard]] std::span<const RulesVersion> versions_since(LogIndex index) const;
  void evaluate_against_current_state(Call& call) const;
  void check_entry(const NodeCheck::AppliedCommand& command);
  // Returns the version of the rules that the current entry produces.
  [[nodiscard]] AccessRules& next_rules();
  void apply_record_change(const NodeCheck::RecordChange& change, keyspace::CommandKind kind);
  void apply_role_change(const std::string& name, const NodeCheck::RecordChange& change);
  void apply_user_change(const std::string& name, const NodeCheck::RecordChange& change);
  void report_violation(const Call& call, std::string_view what);

  NodeCheck& check_;
  RunResult& result_;
  bool is_only_writer_ = true;
  std::function<void()> on_rules_changed_;
  LogIndex applied_index_;
  std::vector<RulesVersion> rule_versions_;
  std::map<int64_t, LogIndex> index_by_revision_;  // maps a revision to its log index
  std::map<std::string, int64_t> lease_by_key_;    // maps a key to its lease
  std::map<std::string, access::User> user_records_;
  std::map<std::string, uint64_t> role_ids_;
  std::map<std::string, SessionOwnership> session_owners_;  // keyed by the session's record key
  std::vector<std::string> passwords_;
  std::vector<std::shared_ptr<Call>> open_calls_;
  std::map<std::pair<NodeId, std::string>, std::shared_ptr<Call>> write_calls_;  // keyed by server and entry_name()
};

}  // namespace conclave::sim
