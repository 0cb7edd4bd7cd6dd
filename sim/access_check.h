// AccessCheck: the oracle of suite access. It follows users, roles and the keys of leases through the one history, and
// judges every call by its own rules (sim/access_rules.h):
//   - a write takes effect only if the state right before its entry allows it, and a refused one never does;
//   - a call succeeds only if some state during the call allows it, and is refused only if some such state forbids it.
//     Giving back needs nothing, so it is never refused;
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
#include "sim/access_rules.h"
#include "sim/node_check.h"
#include "sim/runner.h"

namespace conclave::sim {

struct AccessRequest {
  std::string path;
  std::string message;
  Caller caller;
  Needs needs;
  // Set if the request is a write whose entry is judged: what AccessCheck::entry_name() makes of that entry.
  std::string entry;
  bool is_serializable = false;
  // Set on a change of the rules: whether the rules show it.
  std::function<bool(const AccessRules&)> is_made;
};

enum class AccessOutcome : uint8_t {
  kAllowed,
  kRefused,  // by access control
  kFailed,   // for another reason, and without effect
  kUnknown,
};

class AccessCheck final : public NodeCheck::Observer {
 public:
  struct Call {
    AccessRequest request;
    NodeId server;
    // How far the log was applied when the call began: by any server, and by the one that was called.
    LogIndex begun;
    LogIndex begun_at_server;
    // Whether some state since then allowed the call, and whether some state forbade it.
    bool was_allowed = false;
    bool was_forbidden = false;
    uint64_t entries = 0;
    bool took_effect = false;
    AccessOutcome outcome = AccessOutcome::kUnknown;
  };

  AccessCheck(NodeCheck& check, RunResult& result);

  // --- The newest state. References to rules are good until the next entry.
  [[nodiscard]] const AccessRules& rules() const { return history_.back().rules; }
  [[nodiscard]] const AccessRules& rules_at(LogIndex index) const { return since(index).front().rules; }
  [[nodiscard]] int64_t revision() const { return index_of_.empty() ? 1 : index_of_.rbegin()->first; }
  [[nodiscard]] bool allows(const Caller& caller, const Needs& needs) const;
  // The callback runs inside a server's turn, so it must only schedule.
  void on_rules_changed(std::function<void()> callback) { rules_changed_ = std::move(callback); }

  // --- Calls.
  // Entries do not name their caller. They are traced to it by their body, or by their session and sequence.
  [[nodiscard]] static std::string entry_name(const keyspace::CommandHeader& header, const std::string& body);
  // Null if the request must not be sent, because its entry could be mistaken for that of an undecided call.
  [[nodiscard]] std::shared_ptr<Call> begin(AccessRequest request, NodeId server, LogIndex applied);
  void end(const std::shared_ptr<Call>& call, AccessOutcome outcome);
  // The server sent an event of a watch when it had applied the log up to `applied`.
  void note_watched(const Call& watch, int64_t revision, LogIndex applied);
  // The operator is about to give a user this password.
  void note_password(const std::string& password) { passwords_.push_back(password); }
  // A login succeeded. Returns the generation of its token, unless that changed during the call.
  [[nodiscard]] std::optional<uint64_t> note_login(const Call& call, const std::string& name,
                                                   const std::string& password);

  // --- NodeCheck::Observer.
  void on_command(const NodeCheck::Commanded& command) override;
  void on_event(int64_t revision, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId, bool) override {}

 private:
  struct Version {
    LogIndex index;  // of the entry that made it
    AccessRules rules;
  };
  struct Owner {
    uint64_t user = 0;
    bool has_adopted = false;  // the session was opened without a user
  };

  // Null unless the session belongs to somebody for whom the caller cannot act.
  [[nodiscard]] const Owner* other_owner(const Caller& caller, int64_t session) const;
  // The version in force at this index, and all later ones.
  [[nodiscard]] std::span<const Version> since(LogIndex index) const;
  void sample(Call& call) const;
  void judge_entry(const NodeCheck::Commanded& command);
  // The rules that the current entry makes.
  [[nodiscard]] AccessRules& next_rules();
  void take_record(const NodeCheck::RecordChange& change, keyspace::CommandKind kind);
  void take_role(const std::string& name, const NodeCheck::RecordChange& change);
  void take_user(const std::string& name, const NodeCheck::RecordChange& change);
  void violate(const Call& call, std::string_view what);

  NodeCheck& check_;
  RunResult& result_;
  std::function<void()> rules_changed_;
  LogIndex index_;
  std::vector<Version> history_;
  std::map<int64_t, LogIndex> index_of_;     // by revision
  std::map<std::string, int64_t> lease_of_;  // by key
  std::map<std::string, access::User> user_records_;
  std::map<std::string, uint64_t> role_ids_;
  std::map<std::string, Owner> owners_;  // by the key of the session's record
  std::vector<std::string> passwords_;
  std::vector<std::shared_ptr<Call>> open_;
  std::map<std::pair<NodeId, std::string>, std::shared_ptr<Call>> writers_;  // by server and name of the entry
};

}  // namespace conclave::sim
