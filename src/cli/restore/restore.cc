// `conclave kv restore` brings the keys of one prefix back from a backup (docs/internals/commands.md).
#include <algorithm>
#include <cstdio>
#include <deque>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/reasons.h"
#include "cli/calls/endpoints.h"
#include "cli/framework/commands.h"
#include "cli/framework/confirmation.h"
#include "cli/output/json.h"
#include "cli/restore/restore_queue.h"
#include "cli/restore/restore_report.h"
#include "text/plural.h"

namespace conclave::cli {
namespace {

struct KvRestoreArguments {
  ConnectionFlags common;
  std::string file;
  RestoreChoices choices;
  bool all = false;
  bool skips_confirmation = false;
  bool json = false;
};

// Each key has a nested transaction of its own, so one that has changed holds up no other.
class PlainKeyWriter {
 public:
  explicit PlainKeyWriter(RestoreCalls& calls) : calls_(calls) {}

  Outcome<> add(etcdserverpb::TxnRequest write) {
    const size_t bytes = write.ByteSizeLong();
    if (batch_.success_size() == RestoreCalls::kKeysPerTxn || batch_bytes_ + bytes > RestoreCalls::kBytesPerTxn)
      close_batch();
    *batch_.add_success()->mutable_request_txn() = std::move(write);
    batch_bytes_ += bytes;
    return requests_.size() < RestoreCalls::kTxnsAtOnce ? Outcome<>() : flush();
  }
  Outcome<> flush() {
    close_batch();
    ASSIGN_OR_RETURN(const auto answers, calls_.try_all(rpc::etcd::kv::kTxn.path, std::exchange(requests_, {})));
    for (const Answer& answer : answers) RETURN_IF_ERROR(calls_.parse<etcdserverpb::TxnResponse>(answer));
    return {};
  }

 private:
  void close_batch() {
    if (batch_.success().empty()) return;
    // The largest values leave no room for the nesting.
    requests_.push_back((batch_.success_size() == 1 ? batch_.success(0).request_txn() : batch_).SerializeAsString());
    batch_.Clear();
    batch_bytes_ = 0;
  }

  RestoreCalls& calls_;
  etcdserverpb::TxnRequest batch_;
  size_t batch_bytes_ = 0;
  std::vector<std::string> requests_;
};

// The queues are paused first, so that one which cannot be paused stops the command before it has written a key.
Outcome<> apply_restore(RestoreCalls& calls, const server::SavedKeys& saved, RestorePlan& plan) {
  // Until now nothing was written, so an outage has failed the command at once.
  constexpr int kTimeoutsPerOutage = 6;
  calls.set_outage_timeout(calls.timeout() * kTimeoutsPerOutage);
  std::deque<QueueRestore> queues;
  for (const PlannedQueue& queue : plan.queues) RETURN_IF_ERROR(queues.emplace_back(calls, saved, plan, queue).begin());
  PlainKeyWriter writer(calls);
  size_t count = 0;
  for (const PlannedKey& key : plan.keys) {
    if (!key.is_written() || key.is_queued()) continue;
    RETURN_IF_ERROR(writer.add(conditional_write(plan, key)));
    if (++count % 100 == 0) calls.show_progress(fmt::format("wrote about {} keys", count));
  }
  RETURN_IF_ERROR(writer.flush());
  for (QueueRestore& queue : queues) RETURN_IF_ERROR(queue.finish());
  return check_restored_keys(calls, plan);
}

// The texts of a refused call say that nothing was done, which holds only for that call. This has other words for them.
Failure reword_refused_call(const Failure& failure) {
  const std::string_view reported = reason::reported_as(failure.reason);
  Failure reworded{failure.code, failure.message, "See `conclave status`.", failure.reason};
  if (reason::is_namespace_limit(failure.reason)) {
    reworded.message = reported == reason::kNoSpace
                           ? "the namespace has reached its quota, or its limit of sessions or leases"
                           : "the namespace has reached one of its limits";
    reworded.hint = failure.hint;
  } else if (reported == reason::kNoSpace) {
    reworded.message = "the quota or too many disks are full";
    reworded.hint = "`conclave status` says which, and what to do.";
  } else if (reported == reason::kOverloaded) {
    reworded.message = "the server is overloaded, or short of memory";
  } else if (reported == reason::kNoQuorum) {
    reworded.message = "the cluster has no quorum";
  }
  return reworded;
}

// Earlier calls have changed something.
Failure as_unfinished_restore(Failure failure) {
  if (failure.code == kUnavailable && !failure.reason.empty()) failure = reword_refused_call(failure);
  if (failure.code == kOutcomeUnknown) failure.hint.clear();
  failure.hint += failure.hint.empty() ? "" : "\n  ";
  failure.hint += "The restore is not finished. Some keys may be back, and queues paused. Repeat the command to go on.";
  // This code would promise that nothing was changed.
  if (failure.code == kUnavailable) failure.code = kOutcomeUnknown;
  return failure;
}

// Keys that the user's flags leave out are no failure.
Outcome<> check_nothing_is_missing(const RestorePlan& plan) {
  const auto missing = std::ranges::count_if(
      plan.keys, [](const PlannedKey& key) { return key.action >= PlannedKey::Action::kTooLarge; });
  if (missing == 0) return {};
  return failed(kNegativeResult, fmt::format("{} could not be restored", format_count(missing, "key")));
}

Outcome<> restore_keys(const KvRestoreArguments& arguments) {
  if (arguments.choices.prefix.empty() && !arguments.all) {
    return failed(kUsage, "PREFIX is missing or empty, as an unset variable would be",
                  "Nothing was changed. To restore every key: conclave kv restore FILE --all");
  }
  ASSIGN_OR_RETURN(Endpoints endpoints, open_endpoints(arguments.common));
  const Result<server::SavedKeys> saved = server::read_saved_keys(arguments.file, arguments.choices.prefix);
  if (!saved) return failed(saved.error().code == ErrorCode::kIo ? kLocalIo : kNegativeResult, saved.error().message);
  if (saved->keys.empty()) {
    return failed(kNegativeResult,
                  fmt::format("the backup has no key {}that begins with '{}'",
                              saved->leased_keys > 0 ? "without a lease " : "", arguments.choices.prefix),
                  note_on_schedules(*saved));
  }
  RestoreCalls calls(std::move(endpoints));
  Outcome<RestorePlan> planned = plan_restore(calls, *saved, arguments.choices);
  if (!planned && planned.error().code == kPermission && !arguments.choices.includes_tasks) {
    planned.error().hint = fmt::format("The user must be able to read and write every key that begins with '{}'.",
                                       arguments.choices.prefix);
  }
  ASSIGN_OR_RETURN(RestorePlan plan, std::move(planned));
  const bool must_ask = plan.changes_anything() && !arguments.skips_confirmation;
  if (!arguments.json || (must_ask && can_ask_for_confirmation())) {
    fmt::print(arguments.json ? stderr : stdout, "{}", restore_preview(*saved, plan));
    std::fflush(stdout);
  }
  const Outcome<> confirmed = must_ask ? ask_for_confirmation(restore_question(plan)) : Outcome<>();
  if (!confirmed && arguments.json) print_json(restore_json(*saved, plan, false));
  RETURN_IF_ERROR(confirmed);
  const bool changes_anything = plan.changes_anything();
  const Outcome<> applied = changes_anything ? apply_restore(calls, *saved, plan) : Outcome<>();
  if (!applied) return std::unexpected(as_unfinished_restore(applied.error()));
  if (arguments.json) {
    print_json(restore_json(*saved, plan, true));
  } else {
    fmt::print("{}", changes_anything ? restore_result(plan) : "\nnothing was changed\n");
    std::fflush(stdout);
  }
  return check_nothing_is_missing(plan);
}

}  // namespace

void add_kv_restore(const Command& kv) {
  const auto arguments = std::make_shared<KvRestoreArguments>();
  const Command command = kv.add_subcommand(
      "restore",
      "bring keys back from a backup, after showing what would change; exit code 1 if some cannot come back");
  add_connection_flags(command, arguments->common);
  command.add_required("FILE", arguments->file, "a file of `conclave snapshot save`; -: read from standard input");
  command.add_string("PREFIX", "TEXT", arguments->choices.prefix, "restore the keys that begin with this");
  command.add_switch("--all", arguments->all, "restore every key, instead of those of a PREFIX");
  command.forbid_together("--all", "PREFIX");
  command.add_switch("--overwrite", arguments->choices.overwrites, "also replace values that differ from the backup's");
  command.add_switch("--tasks", arguments->choices.includes_tasks,
                     "also restore tasks, dead letters and once-per records, and pause their queues");
  command.add_switch("--yes", arguments->skips_confirmation, "do not ask for confirmation");
  add_output_flag(command, arguments->json);
  command.on_run([arguments] { return restore_keys(*arguments); });
}

}  // namespace conclave::cli
