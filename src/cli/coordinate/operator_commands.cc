// Implements the operator commands `conclave locks break|ask`, `conclave sessions kill` and `conclave elections
// transfer`. Each names the affected client and asks for confirmation first.
#include <unistd.h>

#include <algorithm>
#include <limits>

#include <fmt/format.h>

#include "base/bytes.h"
#include "base/reasons.h"
#include "cli/coordinate/list_commands.h"
#include "cli/framework/confirmation.h"
#include "cli/framework/password.h"
#include "diagnosis/descriptions.h"
#include "text/plural.h"
#include "text/quoting.h"
#include "text/short_duration.h"

namespace conclave::cli {
namespace {

constexpr size_t kReasonBytesMax = 256;

constexpr std::string_view kEtcdHolderWarning =
    "warning: a client of etcd stops only if it watches its lease, which `etcdctl lock` does not";

struct Arguments {
  std::optional<std::string> name;
  std::string reason;
  std::string successor;
  std::string user;  // whose sessions to end
  int64_t token = 0;
  bool skips_grace_period = false;
  bool waits_for_leader = false;  // it only spells out the default
  bool skips_confirmation = false;
};

Outcome<> confirm(const Arguments& arguments, const std::string& question) {
  if (arguments.skips_confirmation) return {};
  return ask_for_confirmation(question);
}

void print_result(const std::string& text) {
  fmt::print("{}\n", escape_controls(text));
}

// Finds the lock holder to act on. Later requests identify it by its fencing token, so that they cannot affect a new
// holder that acquires the lock during the confirmation prompt.
Outcome<v1::LockClaim> find_holder(Endpoints& cluster, const Arguments& arguments) {
  const std::string& name = *arguments.name;
  ASSIGN_OR_RETURN(const v1::LockDescription lock, describe_lock(cluster, name));
  if (!lock.has_owner()) return failed(kNegativeResult, fmt::format("nobody holds '{}'", name));
  const bool may_be_forced = arguments.skips_grace_period && diagnosis::is_decimal_claim(lock.owner());
  if (diagnosis::is_foreign(lock.owner()) && !may_be_forced) {
    return std::unexpected(Failure{kNegativeResult, diagnosis::describe_foreign_key(name, lock.owner()),
                                   diagnosis::advice_on_foreign_key(lock.owner()), reason::kNameTaken});
  }
  const std::string hint =
      fmt::format("`conclave locks {}` shows the holders and their tokens.", quote_final_argument(name));
  if (arguments.token == 0 && lock.holding() > 1) {
    return failed(kUsage, fmt::format("'{}' has {} holders: choose one with --token", name, lock.holding()), hint);
  }
  for (const v1::LockClaim& holder : lock.holders()) {
    if (arguments.token == 0 || holder.token() == arguments.token) return holder;
  }
  return failed(kNegativeResult, fmt::format("no holder of '{}' has the token {}", name, arguments.token), hint);
}

Failure failure_of_break(Endpoints& cluster, const Answer& answer) {
  Failure failure = cluster.failure_of(answer);
  if (answer.status.reason == reason::kPermissionDenied) {
    failure.message = answer.status.message;
  } else if (!client::is_unknown_call(answer.status)) {
    return failure;
  }
  failure.hint =
      "With --now, a user with the right to it takes it at once, but the holder may go on working beside the next one.";
  return failure;
}

// Asks `question`, and breaks a claim without an overlap, or fails. Returns whether the token held it.
template <class Request>
Outcome<bool> break_patiently(Endpoints& cluster, const Arguments& arguments, const std::string& question,
                              rpc::Method<Request, v1::BreakOutcome> method, Request request) {
  const auto send = [&](Duration timeout) -> Outcome<v1::BreakOutcome> {
    // The token makes a repeat safe.
    const Answer answer = cluster.call(method.path, request.SerializeAsString(), RetryPolicy::kIdempotent, timeout);
    if (!answer.status.ok()) return std::unexpected(failure_of_break(cluster, answer));
    if (v1::BreakOutcome outcome; outcome.ParseFromString(answer.message)) return outcome;
    return std::unexpected(cluster.unparsable_response_failure(answer.endpoint));
  };
  request.set_name(*arguments.name);
  request.set_reason(arguments.reason);
  request.set_dry_run(true);
  ASSIGN_OR_RETURN(const v1::BreakOutcome plan, send(cluster.timeout()));
  if (!plan.held()) return false;
  const std::string cost = plan.only_asks()
                               ? "You may not end its session, so this fails unless it lets go within one TTL."
                               : fmt::format("Unless it lets go within one TTL, its session ends{}{}.",
                                             plan.also_ends().empty() ? "" : ", and with it ", plan.also_ends());
  RETURN_IF_ERROR(confirm(arguments, fmt::format("{} {}", question, cost)));
  print_progress(fmt::format("waiting up to {} for the holder to release '{}'{}", format_short_duration(plan.wait_ms()),
                             request.name(), arguments.skips_confirmation ? ". " + cost : ""));
  request.set_dry_run(false);
  // A new leader of the cluster gives the session its full TTL again.
  ASSIGN_OR_RETURN(const auto outcome, send(cluster.timeout() + 2 * std::chrono::milliseconds(plan.wait_ms())));
  return outcome.held();
}

// Returns whether the token held the lock.
Outcome<bool> take_lock(Endpoints& cluster, const Arguments& arguments, const v1::LockClaim& holder) {
  const std::string question = fmt::format("Take '{}' from {} (token {})?", *arguments.name,
                                           diagnosis::describe_claim_client(holder), holder.token());
  if (!arguments.skips_grace_period) {
    if (!holder.is_session() && !holder.is_delayed()) print_progress(kEtcdHolderWarning);
    v1::BreakLock request;
    request.set_token(holder.token());
    return break_patiently(cluster, arguments, question, rpc::locks::kBreak, request);
  }
  RETURN_IF_ERROR(confirm(arguments, question + " It may still be working."));
  v1::ForceReleaseLock request;
  request.set_name(*arguments.name);
  request.set_token(holder.token());
  request.set_reason(arguments.reason);
  request.set_now(true);
  ASSIGN_OR_RETURN(const auto released, cluster.write(rpc::locks::kForceRelease, request));
  return released.held();
}

Outcome<> break_lock(Endpoints& cluster, const Arguments& arguments) {
  const std::string& name = *arguments.name;
  ASSIGN_OR_RETURN(const v1::LockClaim holder, find_holder(cluster, arguments));
  ASSIGN_OR_RETURN(const bool held, take_lock(cluster, arguments, holder));
  if (!held) {
    return failed(kNegativeResult, fmt::format("token {} had already released '{}'", holder.token(), name));
  }
  print_result(fmt::format("token {} no longer holds '{}'", holder.token(), name));
  return {};
}

Outcome<> request_release(Endpoints& cluster, const Arguments& arguments) {
  const std::string& name = *arguments.name;
  ASSIGN_OR_RETURN(const v1::LockClaim holder, find_holder(cluster, arguments));
  RETURN_IF_ERROR(
      confirm(arguments, fmt::format("Ask {} to release '{}'?", diagnosis::describe_claim_client(holder), name)));
  v1::RequestReleaseOfLock request;
  request.set_name(name);
  request.set_token(holder.token());
  request.set_note(arguments.reason);
  RETURN_IF_ERROR(cluster.write(rpc::locks::kRequestRelease, request));
  print_result(fmt::format("asked token {} to release '{}'; the holder decides", holder.token(), name));
  return {};
}

// Ends the sessions, and returns the failures.
std::vector<Failure> end_sessions(Endpoints& cluster, const Arguments& arguments,
                                  const std::vector<v1::SessionDescription>& sessions) {
  std::vector<std::string> requests;
  std::chrono::milliseconds ttl{};
  for (const v1::SessionDescription& session : sessions) {
    // KillSession has the same two fields.
    v1::BreakSession request;
    request.set_session(session.session());
    request.set_reason(arguments.reason);
    requests.push_back(request.SerializeAsString());
    ttl = std::max(ttl, std::chrono::milliseconds(session.ttl_ms()));
  }
  const bool waits = !arguments.skips_grace_period;
  if (waits) {
    print_progress(fmt::format("waiting up to {} for {} to stop", format_short_duration(2 * ttl.count()),
                               sessions.size() == 1 ? "its client" : "their clients"));
  }
  // A new leader of the cluster gives a session its full TTL again.
  const Duration timeout = cluster.timeout() + (waits ? 4 * ttl : std::chrono::milliseconds());
  std::vector<Failure> failures;
  for (const Answer& answer :
       cluster.call_many(waits ? rpc::sessions::kBreak.path : rpc::sessions::kKill.path, requests, timeout)) {
    // A session that is not found has ended by itself, or by an earlier attempt of the same call.
    if (answer.status.ok() || answer.status.code == net::grpc_code::kNotFound) continue;
    failures.push_back(client::is_unknown_call(answer.status) ? failure_of_break(cluster, answer)
                                                              : cluster.failure_of(answer));
  }
  return failures;
}

std::string_view cost_of_kill(const Arguments& arguments) {
  return arguments.skips_grace_period ? "Everything held is given to others at once, although it may still be in use."
                                      : "Everything held is given to others once it is released or has expired.";
}

Outcome<> kill_session(Endpoints& cluster, const Arguments& arguments) {
  ASSIGN_OR_RETURN(const int64_t id, parse_session_id(*arguments.name));
  ASSIGN_OR_RETURN(const v1::SessionDescription session, describe_session(cluster, id));
  const std::string client = session.description().empty() ? "" : " of " + session.description();
  RETURN_IF_ERROR(confirm(arguments, fmt::format("End session {:x}{}? {}", id, client, cost_of_kill(arguments))));
  const std::vector<Failure> failures = end_sessions(cluster, arguments, {session});
  if (!failures.empty()) return std::unexpected(failures.front());
  print_result(fmt::format("ended session {:x}", id));
  return {};
}

Outcome<> kill_sessions_of_user(Endpoints& cluster, const Arguments& arguments) {
  ASSIGN_OR_RETURN(const auto sessions, list_sessions(cluster, {.limit = 0, .user = arguments.user}, false));
  if (sessions.entries.empty()) {
    return failed(kNegativeResult, fmt::format("there are no sessions of {}{}", arguments.user,
                                               sessions.is_partial ? " that your user may see" : ""));
  }
  const auto describe = [&](size_t count) {
    return fmt::format("{} of {}", format_count(count, "session"), arguments.user);
  };
  const size_t count = sessions.entries.size();
  RETURN_IF_ERROR(confirm(arguments, fmt::format("End {}? {}", describe(count), cost_of_kill(arguments))));
  const std::vector<Failure> failures = end_sessions(cluster, arguments, sessions.entries);
  print_result("ended " + describe(count - failures.size()));
  if (failures.empty()) return {};
  return std::unexpected(failures.front());
}

// In `sessions kill --user ann`, the flag says whose sessions to end, unless it is needed to log in. A script whose ID
// is an empty variable must not end all sessions of its own user.
bool user_flag_names_victim(const ConnectionFlags& common) {
  if (common.user.empty()) return false;
  ConnectionFlags without_flag = common;
  without_flag.user.clear();
  const std::string login = user_of(without_flag);
  return login.empty() ? password_file_of(common).empty() && take_password_variable().empty() : login != common.user;
}

// The successor may have left while the last leader was waited for.
Outcome<> report_leader(Endpoints& cluster, const std::string& name, int64_t successor) {
  ASSIGN_OR_RETURN(const v1::ElectionDescription election, describe_election(cluster, name));
  if (election.leader().lease() != successor)
    return failed(kNegativeResult,
                  fmt::format("the term has ended, but session {:x} does not lead '{}'", successor, name));
  print_result(fmt::format("session {:x} leads '{}'", successor, name));
  return {};
}

Outcome<> transfer_leadership(Endpoints& cluster, const Arguments& arguments) {
  const std::string& name = *arguments.name;
  ASSIGN_OR_RETURN(const int64_t successor, parse_session_id(arguments.successor));
  ASSIGN_OR_RETURN(const v1::ElectionDescription election, describe_election(cluster, name));
  if (election.leader().token() == 0) return failed(kNegativeResult, fmt::format("nobody leads '{}'", name));
  if (election.leader().lease() == successor) {
    print_result(fmt::format("session {:x} already leads '{}'", successor, name));
    return {};
  }
  const bool is_listed = std::ranges::any_of(election.candidates(),
                                             [&](const v1::Candidate& each) { return each.session() == successor; });
  if (!is_listed && election.waiting() == election.candidates_size() && election.claims_waiting() == 0) {
    return failed(kNegativeResult, fmt::format("session {:x} is not a candidate in '{}'", successor, name),
                  fmt::format("`conclave elections {}` shows the candidates.", quote_final_argument(name)));
  }
  const std::string& leader = election.leader_description();
  if (!arguments.skips_grace_period) {
    v1::BreakTerm request;
    request.set_token(election.leader().token());
    request.set_to(successor);
    const std::string question = fmt::format("Make session {:x} the leader of '{}' in place of {}?", successor, name,
                                             leader.empty() ? "the current one" : leader);
    RETURN_IF_ERROR(break_patiently(cluster, arguments, question, rpc::elections::kBreak, request));
    return report_leader(cluster, name, successor);
  }
  RETURN_IF_ERROR(confirm(arguments, fmt::format("Make session {:x} the leader of '{}'? {} may still be working.",
                                                 successor, name, leader.empty() ? "The current leader" : leader)));
  v1::HandOverElection request;
  request.set_name(name);
  request.set_token(election.leader().token());
  request.set_to(successor);
  request.set_reason(arguments.reason);
  ASSIGN_OR_RETURN(const auto ended, cluster.write(rpc::elections::kHandOver, request));
  if (!ended.held()) return failed(kNegativeResult, fmt::format("the leader of '{}' changed in the meantime", name));
  print_result(fmt::format("session {:x} leads '{}'", successor, name));
  return {};
}

struct OperatorCommand {
  const char* noun;
  const char* verb;
  Outcome<> (*execute)(Endpoints& cluster, const Arguments& arguments);
};

Outcome<> run(const OperatorCommand& operation, ListCommandArguments noun, Arguments arguments) {
  if (noun.query.name) {
    return failed(kUsage,
                  fmt::format("the name goes after the verb: conclave {} {} NAME", operation.noun, operation.verb));
  }
  const bool kills_many = !arguments.name && operation.execute == kill_session;
  if (kills_many && arguments.user.empty()) {
    if (!user_flag_names_victim(noun.common))
      return failed(kUsage, "ID is required", "To end all sessions of a user: conclave sessions kill --of USER");
    arguments.user = std::exchange(noun.common.user, {});
  }
  if (!arguments.name && !kills_many) {
    return failed(
        kUsage, "NAME is required",
        fmt::format("To look at the one that is named {1}: conclave {0} -- {1}", operation.noun, operation.verb));
  }
  if (operation.execute == transfer_leadership && arguments.successor.empty()) {
    return failed(kUsage, "--to is required",
                  fmt::format("`conclave elections {}` shows the candidates.", quote_final_argument(*arguments.name)));
  }
  if (!is_utf8(arguments.name.value_or(""))) return failed(kUsage, "names must be valid UTF-8");
  if (arguments.reason.size() > kReasonBytesMax || !is_utf8(arguments.reason)) {
    return failed(kUsage, "--reason must be text of at most 256 bytes");
  }
  ASSIGN_OR_RETURN(Endpoints cluster, open_endpoints(noun.common));
  return kills_many ? kill_sessions_of_user(cluster, arguments) : operation.execute(cluster, arguments);
}

}  // namespace

void add_operator_commands(const Command& top, const std::shared_ptr<ListCommandArguments>& noun) {
  const auto arguments = std::make_shared<Arguments>();
  const auto add = [&](const OperatorCommand& operation, const std::string& text, const std::string& argument,
                       const std::string& argument_text) {
    const Command command = top.subcommand(operation.noun).add_subcommand(operation.verb, text);
    add_connection_flags(command, noun->common);
    // The name is declared optional and checked in run(), which gives a better hint than CLI11 would.
    command.add_optional(argument, arguments->name,
                         argument_text + (operation.execute == kill_session ? "" : " (required)"));
    command.add_string("--reason", "TEXT", arguments->reason, "the reason, which is sent to the client and logged");
    command.add_switch("-y,--yes", arguments->skips_confirmation, "do not ask first; needed outside a terminal");
    command.on_run([operation, noun, arguments] { return run(operation, *noun, *arguments); });
    return command;
  };
  const Command break_command = add(
      {"locks", "break", break_lock},
      "ask a lock's holder to release it, and let its session expire if it has not after one TTL", "NAME", "the lock");
  break_command.add_switch("--now", arguments->skips_grace_period,
                           "delete the claim at once, although the holder may still be working");
  const Command ask_command = add({"locks", "ask", request_release},
                                  "ask a lock's holder to release it, which it may ignore", "NAME", "the lock");
  for (const Command& command : {break_command, ask_command}) {
    command.add_number("--token", arguments->token, {1, std::numeric_limits<int64_t>::max()},
                       "only the holder with this token; needed if there are several");
  }
  const Command kill_command =
      add({"sessions", "kill", kill_session},
          "end a session, or all of a user's, once its client has stopped or it has expired", "ID", "the session");
  kill_command.add_switch("--now", arguments->skips_grace_period,
                          "end it at once and skip its lock delays, although its client may still be working");
  kill_command.add_string("--of", "USER", arguments->user,
                          "end all sessions of this user; without ID, --user means the same if you log in by "
                          "CONCLAVE_USER or a certificate");
  kill_command.forbid_together("--of", "ID");
  const Command transfer_command = add({"elections", "transfer", transfer_leadership},
                                       "elect a given candidate, once the leader has stopped", "NAME", "the election");
  transfer_command.add_switch("--wait", arguments->waits_for_leader,
                              "wait until the leader has stopped, as `locks break` does (the default)");
  transfer_command.add_switch("--now", arguments->skips_grace_period,
                              "end the term at once, although the leader may still be working");
  transfer_command.forbid_together("--now", "--wait");
  transfer_command.add_string("--to", "SESSION", arguments->successor,
                              "the candidate's session, in hexadecimal (required)");
}

}  // namespace conclave::cli
