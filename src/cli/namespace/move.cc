// Implements `conclave namespace move` (docs/operate/moving-a-namespace.md), by making the calls that src/mover asks
// for.
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/calls/endpoints.h"
#include "cli/framework/commands.h"
#include "cli/framework/confirmation.h"
#include "cli/namespace/move_checks.h"
#include "mover/mover.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;
using Job = mover::MoverOptions::Job;

constexpr Duration kOutageTimeout = 1min;
constexpr ImportConnection::Side kDestinationSide{
    .name = "the destination",
    .access_hint = "--to-user must name a user of that cluster with the role root.",
    .address_hint = "--to names its servers. With TLS they need https:// and --to-cacert."};

struct Arguments {
  ConnectionFlags common{.timeout = 30s};
  std::string name;
  std::string to;
  net::TlsFiles to_tls;
  std::string to_user;
  std::string to_password_file;
  Duration grace = 5s;
  Duration wait_max = 2min;
  bool aborts = false;
  bool gives_up = false;
  bool skips_confirmation = false;
};

// Returns whether the cluster has access control. Without it, only a header lets a call into a closed namespace.
Outcome<bool> connect_as_root(ImportConnection& cluster) {
  ASSIGN_OR_RETURN(const auto status, cluster.call(rpc::etcd::auth::kAuthStatus));
  if (!status.enabled()) {
    Endpoints& servers = cluster.endpoints();
    servers.run_on_loop([&] { servers.calls().servers().set_metadata("conclave-operator", "true"); });
  }
  RETURN_IF_ERROR(cluster.revision());
  cluster.set_outage_timeout(kOutageTimeout);
  return status.enabled();
}

class Move {
 public:
  // `destination` is null for --give-up, and for an abort without --to.
  Move(const Arguments& arguments, ImportConnection& source, ImportConnection* destination)
      : arguments_(arguments), name_(arguments.name), source_(source), destination_(destination) {}

  Outcome<> run();
  Outcome<> drive(Job job);

 private:
  Outcome<v1::MoveStatus> read_status(ImportConnection& cluster);
  Outcome<mover::Next> make_call(mover::Mover& mover, const mover::Call& call);

  const Arguments& arguments_;
  const std::string& name_;
  ImportConnection& source_;
  ImportConnection* const destination_;
  std::optional<bool> has_destination_users_;  // unset until it is connected
};

Outcome<v1::MoveStatus> Move::read_status(ImportConnection& cluster) {
  v1::DescribeMove request;
  request.set_name(name_);
  return cluster.call(rpc::moves::kDescribe, request);
}

Outcome<> Move::run() {
  ASSIGN_OR_RETURN(has_destination_users_, connect_as_root(*destination_));
  ASSIGN_OR_RETURN(const auto space, find_namespace(source_, name_));
  if (!space) return failed(kNegativeResult, fmt::format("the source has no namespace {}", name_));
  ASSIGN_OR_RETURN(const v1::MoveStatus here, read_status(source_));
  ASSIGN_OR_RETURN(const v1::MoveStatus there, read_status(*destination_));
  if (mover::is_same_history(here.cluster(), there.cluster())) {
    return failed(kUsage, "the source and the destination are the same cluster",
                  "--endpoints or CONCLAVE_ENDPOINTS names the source, and --to the destination.");
  }
  if (here.state() == v1::MoveStatus::NONE) {
    RETURN_IF_ERROR(check_holders(source_, name_, arguments_.wait_max));
    RETURN_IF_ERROR(prepare_destination(source_, *destination_, name_));
    if (*has_destination_users_) RETURN_IF_ERROR(check_users(source_, *destination_, name_));
  }
  return drive(Job::kMove);
}

Outcome<mover::Next> Move::make_call(mover::Mover& mover, const mover::Call& call) {
  if (call.side == mover::Side::kDestination && !has_destination_users_) {
    ASSIGN_OR_RETURN(has_destination_users_, connect_as_root(*destination_));
  }
  ImportConnection& cluster = call.side == mover::Side::kSource ? source_ : *destination_;
  ASSIGN_OR_RETURN(const std::vector<Answer> answers,
                   cluster.call_all(call.path, {call.request}, net::grpc_code::kFailedPrecondition));
  const net::GrpcStatus& status = answers.front().status;
  if (!status.ok()) return mover.on_refusal(client::reason_of(status), status.message);
  return mover.on_response(source_.console().now(), answers.front().message);
}

Outcome<> Move::drive(Job job) {
  ImportConsole& console = source_.console();
  mover::Mover mover({.job = job,
                      .name = name_,
                      .grace = arguments_.grace,
                      .on_achieved = [](const std::string& text) { print_progress(text); },
                      .on_busy = [this](const std::string& text) { source_.show_progress(text); }});
  Outcome<mover::Next> next = mover.look();
  while (next && !std::holds_alternative<mover::End>(*next)) {
    if (const auto* const call = std::get_if<mover::Call>(&*next)) {
      next = make_call(mover, *call);
    } else if (Outcome<> paused = console.pause(std::get<mover::Pause>(*next).time); !paused) {
      next = std::unexpected(paused.error());
    } else {
      next = mover.look();
    }
  }
  if (!next) {
    Failure failure = next.error();
    if (const std::string_view advice = mover.advice(); !advice.empty())
      failure.hint += fmt::format("{}{}", failure.hint.empty() ? "" : "\n  ", advice);
    return std::unexpected(failure);
  }
  const auto& end = std::get<mover::End>(*next);
  if (!end.has_succeeded)
    return failed(kNegativeResult, end.message, end.hint.empty() ? std::string(mover.advice()) : end.hint);
  fmt::print("{}\n", end.message);
  return {};
}

Outcome<> confirm(const Arguments& arguments) {
  if (arguments.aborts || (arguments.skips_confirmation && !arguments.gives_up)) return {};
  if (!arguments.gives_up) {
    return ask_for_confirmation(
        fmt::format("Move {} to {}? Its clients lose their sessions, and are refused here from now on.", arguments.name,
                    arguments.to));
  }
  const std::string risk =
      "If the other cluster still runs or comes back, both may grant the same locks and run the same tasks. What it "
      "has "
      "accepted since it opened is lost, and its fencing tokens may be given again.";
  if (!arguments.skips_confirmation)
    return ask_for_confirmation(
        fmt::format("{} Is it gone for good, and shall the move of {} end?", risk, arguments.name));
  print_progress(risk);
  return {};
}

Outcome<> run(const Arguments& arguments) {
  if (arguments.to.empty() && !arguments.aborts && !arguments.gives_up)
    return failed(kUsage, "--to is required", "It names the servers of the other cluster: --to HOST:PORT,...");
  if (arguments.name.empty() || arguments.name == "default" || !is_utf8(arguments.name))
    return failed(kUsage, "only a namespace from `conclave namespace create` can move");
  auto from = load_endpoints(arguments.common);
  if (!from) return std::unexpected(usage_failure(from.error()));
  Result<std::vector<Endpoint>> to = std::vector<Endpoint>();
  if (!arguments.to.empty()) to = load_endpoints(arguments.to, arguments.to_tls);
  if (!to) return failed(kUsage, "--to: " + to.error().message);
  ASSIGN_OR_RETURN(const auto login,
                   load_login("--to", arguments.to_user, arguments.to_password_file, "the destination"));
  for (Endpoint& endpoint : *to) endpoint.credentials = login;
  RETURN_IF_ERROR(confirm(arguments));
  ImportConsole console(ImportConsole::Job::kMove);
  const Duration timeout = arguments.common.timeout;
  ImportConnection source({.name = "the source"}, std::move(*from), nullptr, timeout, console);
  std::optional<ImportConnection> destination;
  if (!to->empty()) destination.emplace(kDestinationSide, std::move(*to), nullptr, timeout, console);
  Move move(arguments, source, destination ? &*destination : nullptr);
  RETURN_IF_ERROR(connect_as_root(source));
  if (arguments.gives_up) return move.drive(Job::kGiveUpOtherSide);
  if (arguments.aborts) return move.drive(destination ? Job::kAbortAndDiscard : Job::kAbort);
  return move.run();
}

}  // namespace

void add_namespace_move(const Command& parent) {
  const auto arguments = std::make_shared<Arguments>();
  const Command command = parent.add_subcommand(
      "move", "move a namespace with its keys, pools and queues to another cluster; run it again if it is interrupted");
  add_connection_flags(command, arguments->common);
  command.add_required("NAME", arguments->name, "the namespace");
  command.add_string("--to", "LIST", arguments->to, "the other cluster, HOST:PORT,https://HOST:PORT (required)");
  add_duration_flag(
      command, "--grace", arguments->grace,
      "how long holders have to finish, before their sessions and leases are left to expire (default 5s)");
  add_time_limit_flag(command, "--wait-up-to", arguments->wait_max, Duration::max(),
                      "do not begin if a holder's TTL and lock delay, which are waited out, exceed this (default 2m)");
  command.add_switch("--abort", arguments->aborts,
                     "undo an unfinished move: open the namespace here again and, with --to, delete the copy");
  command.add_switch("--give-up", arguments->gives_up,
                     "end an unfinished move here, because the other cluster is gone for good");
  command.forbid_together("--give-up", "--abort");
  command.forbid_together("--give-up", "--to");
  command.add_switch("-y,--yes", arguments->skips_confirmation, "do not ask first; needed outside a terminal");
  command.add_string("--to-cacert", "FILE", arguments->to_tls.ca,
                     "TLS: the CA of the other cluster (default: the system's)");
  command.add_string("--to-cert", "FILE", arguments->to_tls.certificate, "TLS: the client certificate for it");
  command.add_string("--to-key", "FILE", arguments->to_tls.key, "TLS: its key");
  command.add_string("--to-user", "NAME", arguments->to_user, "a user of the other cluster with the role root");
  command.add_string("--to-password-file", "FILE", arguments->to_password_file,
                     "the password of --to-user; - is the standard input (default: ask on the terminal)");
  command.on_run([arguments] { return run(*arguments); });
}

}  // namespace conclave::cli
