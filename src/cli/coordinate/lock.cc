// Declares the flags of `conclave lock` and `conclave elect`. Both commands are implemented in claim_command.cc.
#include <limits>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/holder_limit.h"
#include "cli/coordinate/background_work.h"
#include "cli/coordinate/claim_command.h"
#include "cli/framework/argument_check.h"
#include "cli/framework/commands.h"
#include "cli/framework/exit_code.h"
#include "server/ports/client_urls.h"

namespace conclave::cli {
namespace {

struct Arguments {
  ClaimArguments claim;
  int64_t at_once = 1;
  int64_t not_acquired_code = kNotAcquired;
  Candidacy candidacy;
  int64_t priority = 0;
};

void add_grace_flag(const Command& verb, Duration& grace) {
  add_duration_flag(
      verb, "--grace", grace,
      "how long the command has between SIGTERM and SIGKILL, and how long its background work has to finish "
      "(default 5s, scaled for a very short or long --ttl)");
}

}  // namespace

void add_lock(const Command& top, std::vector<std::string> after_dashes) {
  const Command verb = top.add_subcommand("lock", "run a command, or wait, while holding a lock");
  const auto arguments = std::make_shared<Arguments>();
  ClaimArguments& claim = arguments->claim;
  add_connection_flags(verb, claim.common);
  verb.add_required("NAME", claim.name, "the lock's name; it also excludes etcd clients that lock the same name");
  add_duration_flag(verb, "--ttl", claim.ttl, "how long the lock outlives a holder that is gone (default 15s)");
  add_time_limit_flag(verb, "--wait", claim.wait, Duration(-1), "give up after this time (default: never)");
  verb.add_switch("--try", claim.try_once, "give up at once if somebody holds it");
  verb.forbid_together("--try", "--wait");
  verb.add_number("--at-once", arguments->at_once, {1, kHolderLimitMax},
                  "the maximum number of simultaneous holders, up to 1000 (default 1)");
  verb.add_switch("--shared", claim.is_shared, "share the lock with any number of other --shared holders");
  verb.forbid_together("--shared", "--at-once");
  add_duration_flag(verb, "--once-per", claim.once_per,
                    "exit with 0 without running the command if it has succeeded in this period, counted from 1970 in "
                    "UTC; the command finds the period's start in CONCLAVE_PERIOD_MS");
  verb.forbid_together("--once-per", "--shared");
  verb.forbid_together("--once-per", "--at-once");
  add_grace_flag(verb, claim.grace);
  add_background_helpers_flag(verb, claim.leaves_only_helpers);
  add_duration_flag(verb, "--lock-delay", claim.lock_delay,
                    "keep the lock unavailable for this long if the holder's session expires (default 0s)");
  verb.add_string("--note", "TEXT", claim.note, "tells operators why the lock is held");
  verb.add_number("-E", arguments->not_acquired_code, {0, 255}, "the exit code for 'not acquired' instead of 75");
  verb.add_string_list(
      "CMD", claim.command,
      "after --: the command, with CONCLAVE_TOKEN, CONCLAVE_RESOURCE, CONCLAVE_SESSION and "
      "CONCLAVE_DEADLINE_MS (CLOCK_BOOTTIME) in its environment; without one, the token is printed and "
      "the lock held until a signal or the end of standard input, where that is a pipe or terminal");
  verb.on_run([arguments, command = std::move(after_dashes)]() -> Outcome<> {
    ClaimArguments lock = arguments->claim;
    RETURN_IF_ERROR(take_command(lock.command, command));
    lock.at_once = static_cast<uint32_t>(arguments->at_once);
    lock.not_acquired_code = static_cast<int>(arguments->not_acquired_code);
    return run_claim_command(lock);
  });
}

void add_elect(const Command& top, std::vector<std::string> after_dashes) {
  const Command verb =
      top.add_subcommand("elect", "campaign in an election, and run a command or wait while leading it");
  const auto arguments = std::make_shared<Arguments>();
  ClaimArguments& claim = arguments->claim;
  arguments->candidacy.value = server::machine_name();
  add_connection_flags(verb, claim.common);
  verb.add_required("NAME", claim.name, "the election's name; etcd clients may campaign in it too");
  verb.add_string("--value", "TEXT", arguments->candidacy.value,
                  "what the leader publishes, such as its address (default: the host's name)");
  verb.add_number("--priority", arguments->priority,
                  {std::numeric_limits<int32_t>::min(), std::numeric_limits<int32_t>::max()},
                  "the candidate with the highest priority is elected next, but never replaces a leader (default 0)");
  verb.add_switch("--restart", arguments->candidacy.restarts,
                  "after losing the leadership, campaign again and restart the command, instead of exiting with 76");
  add_duration_flag(verb, "--ttl", claim.ttl, "how long the term outlives a leader that is gone (default 15s)");
  add_time_limit_flag(verb, "--wait", claim.wait, Duration(-1),
                      "give up after this time, with exit code 75 (default: never)");
  add_grace_flag(verb, claim.grace);
  add_background_helpers_flag(verb, claim.leaves_only_helpers);
  verb.add_string_list(
      "CMD", claim.command,
      "after --: the command, with the same environment as under `conclave lock`; without one, the token "
      "is printed and the term lasts until a signal or the end of standard input, where that is a pipe or "
      "terminal");
  verb.on_run([arguments, command = std::move(after_dashes)]() -> Outcome<> {
    ClaimArguments election = arguments->claim;
    if (!election.command.empty()) {
      return failed(kUsage, "the command goes after two dashes: conclave elect NAME -- COMMAND ...");
    }
    election.command = command;
    election.candidacy = arguments->candidacy;
    election.candidacy->priority = static_cast<int32_t>(arguments->priority);
    return run_claim_command(election);
  });
}

}  // namespace conclave::cli
