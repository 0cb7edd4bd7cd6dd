#include "sim/access/access_check.h"

#include <algorithm>
#include <cstdio>
#include <set>
#include <utility>

#include "access/passwords.h"
#include "base/assert.h"
#include "keyspace/tables/clearance.h"
#include "sim/node/node_server.h"

namespace conclave::sim {

using keyspace::CommandKind;

AccessCheck::AccessCheck(NodeCheck& check, RunResult& result) : check_(check), result_(result), rule_versions_(1) {
  check.add_observer(*this);
}

std::span<const AccessCheck::RulesVersion> AccessCheck::versions_since(LogIndex index) const {
  return {std::prev(std::ranges::upper_bound(rule_versions_, index, {}, &RulesVersion::index)), rule_versions_.end()};
}

const AccessCheck::SessionOwnership* AccessCheck::foreign_owner(const Caller& caller, int64_t session) const {
  if (session == 0 || !rules().enabled || rules().is_root(caller)) return nullptr;
  const auto owner = session_owners_.find(keyspace::session_user_key(SessionId(static_cast<uint64_t>(session))));
  const AccessRules::User* user = rules().user_of(caller);
  return owner == session_owners_.end() || (user != nullptr && user->id == owner->second.user) ? nullptr
                                                                                               : &owner->second;
}

bool AccessCheck::allows(const Caller& caller, const RequiredPermissions& required_permissions) const {
  // When a user adopts a session, the rules do not change. Other users may be denied from then on, but a server that
  // has not applied the adoption may still serve a user who knows the session's secret and may access the keys.
  if (const SessionOwnership* owner = foreign_owner(caller, required_permissions.session);
      owner != nullptr && !owner->adopted_session)
    return false;
  RequiredPermissions all = required_permissions;
  for (const auto& [key, lease] : lease_by_key_) {
    if (std::ranges::count(required_permissions.leases_read, lease) > 0) all.reads.push_back({.key = key});
    if (std::ranges::count(required_permissions.leases_written, lease) > 0) all.writes.push_back({.key = key});
  }
  return rules().allows(caller, all);
}

void AccessCheck::report_violation(const Call& call, std::string_view what) {
  check_.report_violation(
      fmt::format("{} with {} {}. It needs {}, and began at index {} on server {}, which was at {}. "
                  "The rules at index {}, unchanged since {}: {}",
                  call.request.path, describe(call.request.caller), what, describe(call.request.required_permissions),
                  call.start_index, call.server, call.server_start_index, applied_index_, rule_versions_.back().index,
                  describe(rules())));
}

// --- Calls.

std::string AccessCheck::entry_name(const keyspace::CommandHeader& header, const std::string& body) {
  if (header.session.value() != 0) return fmt::format("session {} {}", header.session, header.sequence);
  return fmt::format("{} {}", static_cast<int>(header.kind), body);
}

std::shared_ptr<AccessCheck::Call> AccessCheck::begin(AccessRequest request, NodeId server, LogIndex applied) {
  auto call = std::make_shared<Call>(Call{
      .request = std::move(request), .server = server, .start_index = applied_index_, .server_start_index = applied});
  if (!call->request.entry.empty()) {
    std::shared_ptr<Call>& writer = write_calls_[{server, call->request.entry}];
    if (writer != nullptr && writer->outcome == AccessOutcome::kUnknown) return nullptr;
    writer = call;
  }
  open_calls_.push_back(call);
  return call;
}

void AccessCheck::evaluate_against_current_state(Call& call) const {
  (allows(call.request.caller, call.request.required_permissions) ? call.was_allowed : call.was_forbidden) = true;
  if (foreign_owner(call.request.caller, call.request.required_permissions.session) != nullptr)
    call.was_forbidden = true;
}

void AccessCheck::end(const std::shared_ptr<Call>& call, AccessOutcome outcome) {
  if (std::erase(open_calls_, call) == 0) return;
  const AccessRequest& request = call->request;
  call->outcome = outcome;
  evaluate_against_current_state(*call);
  if (request.is_serializable) {
    for (const RulesVersion& version : versions_since(call->server_start_index)) {
      if (version.rules.allows(request.caller, request.required_permissions)) call->was_allowed = true;
    }
  }
  const std::string method =
      request.is_reflected_in ? "changes of the rules" : request.path.substr(request.path.rfind('.') + 1);
  if (outcome == AccessOutcome::kRefused) {
    ++result_.counts["refused: " + method];
    if (!call->was_forbidden) report_violation(*call, "was refused, although every state during the call allowed it");
    if (call->took_effect) report_violation(*call, "was refused after it took effect");
  } else if (outcome == AccessOutcome::kAllowed) {
    ++result_.counts[rules().enabled ? "allowed: " + method : "allowed while access control was disabled"];
    if (!call->was_allowed) report_violation(*call, "succeeded, although no state during the call allowed it");
    if (!request.entry.empty() && !call->took_effect) report_violation(*call, "succeeded without an entry");
    if (request.is_reflected_in &&
        std::ranges::none_of(versions_since(call->start_index), request.is_reflected_in, &RulesVersion::rules)) {
      report_violation(*call, "succeeded, but the rules never showed the change");
    }
  }
}

void AccessCheck::check_watch_event(const Call& watch, int64_t revision, LogIndex applied) {
  ++result_.counts["events judged"];
  const auto entry = index_by_revision_.find(revision);
  if (entry == index_by_revision_.end()) {
    report_violation(watch, "got an event that is not in the history");
    return;
  }
  // A stream stays authorized after its token becomes invalid, but not after its user is deleted.
  Caller caller = watch.request.caller;
  std::optional<uint64_t> user_id;
  const LogIndex first = versions_since(entry->second).front().index;
  for (const RulesVersion& version : versions_since(watch.server_start_index)) {
    if (version.index > applied) break;
    if (const AccessRules::User* user = version.rules.find(caller.token_user)) {
      if (user->generation == caller.token_generation) user_id = user->id;
      if (user->id == user_id) caller.token_generation = user->generation;
    }
    if (version.index >= first && version.rules.allows(caller, watch.request.required_permissions)) return;
  }
  report_violation(watch, fmt::format("got an event of index {} without the right to it", entry->second));
}

std::optional<uint64_t> AccessCheck::note_login(const Call& call, const std::string& name,
                                                const std::string& password) {
  std::set<uint64_t> generations;
  for (const RulesVersion& version : versions_since(call.start_index)) {
    const AccessRules::User* user = version.rules.find(name);
    if (user != nullptr && user->password == password) generations.insert(user->generation);
  }
  if (generations.empty())
    report_violation(call, fmt::format("logged {} in with a password that was wrong during the call", name));
  if (generations.size() != 1) return std::nullopt;
  return *generations.begin();
}

// --- Committed entries

void AccessCheck::on_command(const NodeCheck::AppliedCommand& command) {
  // The oracle still holds the state from just before this entry.
  for (const std::shared_ptr<Call>& call : open_calls_) evaluate_against_current_state(*call);
  check_entry(command);
  applied_index_ = command.index;
  for (const NodeCheck::RecordChange& change : command.records) apply_record_change(change, command.header.kind);
  if (rule_versions_.back().index != applied_index_) return;
  if (NodeServer::is_verbose())
    std::fputs(fmt::format("rules at {}: {}\n", applied_index_, describe(rules())).c_str(), stderr);
  if (on_rules_changed_) on_rules_changed_();
}

void AccessCheck::check_entry(const NodeCheck::AppliedCommand& command) {
  const CommandKind kind = command.header.kind;
  if (command.error == keyspace::ErrorId::kAuthOldRevision) ++result_.counts["entries stopped at apply"];
  const auto writer = write_calls_.find({command.header.origin, entry_name(command.header, command.body)});
  if (writer == write_calls_.end()) {
    if (is_only_writer_ &&
        (kind == CommandKind::kPut || kind == CommandKind::kDeleteRange || kind == CommandKind::kTxn)) {
      check_.report_violation(fmt::format("entry {} is a write that no client asked for", command.index));
    }
    return;
  }
  Call& call = *writer->second;
  // A session's entry may change nothing because it only uses up the sequence number of a refused operation.
  const bool is_answer = command.error == keyspace::ErrorId::kNone && kind != CommandKind::kInternal;
  if (++call.applied_entry_count > 1 && kind != CommandKind::kInternal) ++result_.counts["writes proposed again"];
  if (!command.changed && !is_answer) return;
  ++result_.counts["entries judged"];
  if (std::exchange(call.took_effect, true)) report_violation(call, "took effect twice");
  if (call.outcome == AccessOutcome::kRefused) report_violation(call, "took effect after it was refused");
  if (!allows(call.request.caller, call.request.required_permissions)) {
    report_violation(call, "took effect, although the state before its entry forbade it");
  }
}

void AccessCheck::on_event(int64_t revision, const NodeCheck::Event& event) {
  index_by_revision_[revision] = applied_index_;
  if (event.lease.is_set()) {
    lease_by_key_[event.key] = event.lease.value();
  } else {
    lease_by_key_.erase(event.key);
  }
}

AccessRules& AccessCheck::next_rules() {
  if (rule_versions_.back().index != applied_index_)
    rule_versions_.push_back({.index = applied_index_, .rules = rules()});
  return rule_versions_.back().rules;
}

void AccessCheck::apply_record_change(const NodeCheck::RecordChange& change, CommandKind kind) {
  if (change.key == access::kStateRecordKey) {
    access::State state;
    ASSERT(access::decode(change.value, state));
    next_rules().enabled = state.enabled;
  } else if (change.key.starts_with(access::kRoleRecordPrefix)) {
    apply_role_change(change.key.substr(access::kRoleRecordPrefix.size()), change);
  } else if (change.key.starts_with(access::kUserRecordPrefix)) {
    apply_user_change(change.key.substr(access::kUserRecordPrefix.size()), change);
  } else if (change.key.starts_with(keyspace::kSessionUserRecordPrefix) && change.is_put) {
    const SessionOwnership owner{.user = keyspace::decode_number_record(change.value),
                                 .adopted_session = kind != CommandKind::kSessionOpen};
    if (!session_owners_.emplace(change.key, owner).second)
      check_.report_violation(change.key + " was given a second user");
  }
}

void AccessCheck::apply_role_change(const std::string& name, const NodeCheck::RecordChange& change) {
  AccessRules& next = next_rules();
  next.roles.erase(name);
  if (!change.is_put) {
    role_ids_.erase(name);
    for (auto& [user_name, user] : next.users) user.roles.erase(name);
    return;
  }
  access::Role record;
  ASSERT(access::decode(change.value, record));
  role_ids_[name] = record.id;
  std::vector<AccessRules::Permission>& permissions = next.roles[name];
  for (const access::Permission& each : record.permissions) {
    permissions.push_back(
        {.keys = {.key = each.key, .end = each.range_end}, .read = each.reads(), .write = each.writes()});
  }
}

void AccessCheck::apply_user_change(const std::string& name, const NodeCheck::RecordChange& change) {
  if (!change.is_put) {
    next_rules().users.erase(name);
    return;
  }
  access::User record;
  ASSERT(access::decode(change.value, record));
  const access::User before = std::exchange(user_records_[name], record);
  AccessRules::User& user = next_rules().users[name];
  user.id = record.id;
  user.roles.clear();
  for (const auto& [role, id] : record.roles) {
    if (role_ids_.contains(role) && role_ids_.at(role) == id) user.roles.insert(role);
  }
  const bool has_new_password = record.password_hash != before.password_hash;
  if (has_new_password || record.credentials_revision != before.credentials_revision)
    user.generation = applied_index_.value();
  if (!has_new_password) return;
  const auto password = std::find_if(passwords_.rbegin(), passwords_.rend(), [&](const std::string& each) {
    return access::verify_password(each, record.password_hash);
  });
  if (password == passwords_.rend()) {
    check_.report_violation(name + " has a password that nobody set");
  } else {
    user.password = *password;
  }
}

}  // namespace conclave::sim
