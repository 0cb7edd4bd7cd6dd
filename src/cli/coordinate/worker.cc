#include "cli/coordinate/worker.h"

#include <cstdlib>

#include "cli/calls/with_client.h"

namespace conclave::cli {

Outcome<> run_worker(const WorkerFlags& flags, const std::function<Outcome<>(const WorkerContext&)>& work) {
  if (flags.ttl < kTtlMin || flags.ttl > kTtlMax) return failed(kUsage, "--ttl must be between 2s and 24h");
  // This may ask for a password, which only the original process can read from the terminal.
  RETURN_IF_ERROR(outcome_of(load_endpoints(flags.common), usage_failure));
  ASSIGN_OR_RETURN(const auto guardian, outcome_of(Guardian::start(), local_failure));
  const EventWaiter waiter;
  Mailbox mailbox(waiter);
  ASSIGN_OR_RETURN(client::Client client, open_client(flags.common, flags.common.timeout));
  return work({.client = client, .guardian = guardian, .waiter = waiter, .mailbox = mailbox});
}

void on_slow_registration(const WorkerContext& context, int seconds) {
  constexpr int kSecondsOfSilence = 10;
  // No command runs yet, so there is nothing to wait for. The session expires by itself.
  if (is_termination_pending() || !context.guardian.is_alive()) std::_Exit(kOk);
  if (seconds == kSecondsOfSilence)
    print_progress(
        "waiting for the cluster to accept this worker; it accepts none for 15 seconds after a restore, or at a limit "
        "that `conclave namespace get` names");
}

}  // namespace conclave::cli
