// Implements `conclave doctor`.
#include <algorithm>
#include <memory>

#include <fmt/format.h>

#include "cli/framework/commands.h"
#include "cli/operate/diagnosis.h"
#include "diagnosis/examination.h"

namespace conclave::cli {
namespace {

struct Arguments {
  ConnectionFlags common;
  Duration long_wait = diagnosis::kDefaultLongWait;
  bool json = false;
};

Outcome<> run(const Arguments& arguments) {
  if (arguments.long_wait <= Duration::zero()) return failed(kUsage, "--long-wait must be more than zero");
  ASSIGN_OR_RETURN(Endpoints cluster, open_endpoints(arguments.common));
  ASSIGN_OR_RETURN(const Diagnosis diagnosis, diagnose(cluster, arguments.long_wait));
  fmt::print("{}", arguments.json ? as_json(diagnosis) : as_text(diagnosis));
  if (!diagnosis.has_quorum) return failed(kUnavailable, "");
  if (std::ranges::all_of(diagnosis.findings, [](const v1::Finding& each) { return each.severity() == "note"; }))
    return {};
  return failed(kNegativeResult, "");
}

}  // namespace

void add_doctor(const Command& top) {
  const auto arguments = std::make_shared<Arguments>();
  const Command doctor = top.add_subcommand(
      "doctor",
      "find problems of servers, namespaces, locks, pools, queues and schedules; exit code 1 with a warning, 69 "
      "without a quorum");
  add_connection_flags(doctor, arguments->common);
  add_duration_flag(doctor, "--long-wait", arguments->long_wait,
                    "warn when a client has waited this long for a lock, or a task for a worker (default 5m)");
  add_output_flag(doctor, arguments->json);
  doctor.on_run([arguments] { return run(*arguments); });
}

}  // namespace conclave::cli
