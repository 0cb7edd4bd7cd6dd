// Implements `conclave recover plan|apply`, for a cluster that has permanently lost its quorum. It works offline and
// only reads the old directories.
#include <memory>
#include <string>
#include <vector>

#include <fmt/format.h>

#include "cli/framework/commands.h"
#include "cli/framework/common.h"
#include "cli/framework/exit_code.h"
#include "cli/framework/failure.h"
#include "cli/framework/segment_flag.h"
#include "cli/operate/restore_warning.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "server/recovery/recover.h"
#include "text/plural.h"

namespace conclave::cli {
namespace {

struct PlanArguments {
  std::vector<std::string> directories;
  bool json = false;
};

Failure recovery_failure(const Error& error) {
  ExitCode code = kLocalIo;
  if (error.code == ErrorCode::kInvalidArgument) code = kUsage;
  if (error.code == ErrorCode::kNotFound || error.code == ErrorCode::kMalformed ||
      error.code == ErrorCode::kUnreadable) {
    code = kNegativeResult;
  }
  return {.code = code, .message = error.message};
}

void print_warning(const std::string& text) {
  print_progress("warning: " + text);
}

// Describes how trustworthy the directory's data is.
std::string certainty_text(const server::Survivor& survivor) {
  return survivor.has_diverged() ? "diverged" : std::string(to_string(survivor.certainty));
}

std::string verdict(const server::RecoveryPlan& plan) {
  const server::Survivor& best = plan.survivors.front();
  if (plan.complete) {
    return fmt::format(
        "found {} of {}, a quorum: {} has every acknowledged write. If these servers can run, start them instead: they "
        "need no recovery",
        plan.surviving_voters, format_count(plan.members, "voter"), best.directory);
  }
  return fmt::format("found {} of {}, no quorum: any writes after entry {} are lost. The most advanced directory is {}",
                     plan.surviving_voters, format_count(plan.members, "voter"), best.last_readable, best.directory);
}

void print_table(const server::RecoveryPlan& plan) {
  Table table({"DIRECTORY", "NAME", "CLUSTER", "CERTAINTY", ">TERM", ">LAST", ">OF TERM", ">READABLE", ">COMMITTED",
               ">REVISION"});
  for (const server::Survivor& each : plan.survivors) {
    table.add({each.directory, each.identity.name, fmt::format("{:x}", each.identity.cluster.value()),
               certainty_text(each), fmt::format("{}", each.term), fmt::format("{}", each.last.index),
               fmt::format("{}", each.last.term), fmt::format("{}", each.last_readable), fmt::format("{}", each.commit),
               fmt::format("{}", each.revision)});
  }
  fmt::print("{}\n{}\n", table.text(), verdict(plan));
  fmt::print(
      "\nto continue, copy that directory to each server of the new cluster, and run:\n"
      "  conclave recover apply --from {} --data NEW-DIRECTORY --name NAME --join NAME=HOST:PORT,...\n",
      plan.survivors.front().directory);
}

Json json_of(const server::RecoveryPlan& plan) {
  Json survivors = Json::array();
  for (const server::Survivor& each : plan.survivors) {
    survivors.append(Json::object({{"directory", each.directory},
                                   {"name", each.identity.name},
                                   {"cluster", json_hex(each.identity.cluster.value())},
                                   {"certainty", certainty_text(each)},
                                   {"term", json_number(each.term)},
                                   {"last", json_number(each.last.index)},
                                   {"last_term", json_number(each.last.term)},
                                   {"readable", json_number(each.last_readable)},
                                   {"committed", json_number(each.commit)},
                                   {"revision", json_number(each.revision)}}));
  }
  return Json::object({{"survivors", survivors},
                       {"voters", plan.members},
                       {"here", plan.surviving_voters},
                       {"complete", plan.complete}});
}

Outcome<> run_plan(const PlanArguments& arguments) {
  std::vector<server::Survivor> survivors;
  for (const std::string& directory : arguments.directories) {
    auto survivor = server::inspect_survivor(directory);
    // The servers that lost their disks are likely to be listed too.
    if (!survivor && arguments.directories.size() > 1 && server::holds_nothing(directory)) {
      print_progress(survivor.error().message);
      continue;
    }
    if (!survivor && arguments.directories.size() > 1 && survivor.error().code == ErrorCode::kUnreadable) {
      print_warning(survivor.error().message + ". The plan leaves it out, but keep it: it may have the newest writes");
      continue;
    }
    if (!survivor) return std::unexpected(recovery_failure(survivor.error()));
    survivors.push_back(std::move(*survivor));
  }
  if (survivors.empty())
    return failed(kNegativeResult, "no directory holds any data that can be read", "Use `conclave snapshot restore`.");
  ASSIGN_OR_RETURN(const auto plan, outcome_of(server::plan_recovery(std::move(survivors)), recovery_failure));
  for (const server::Survivor& survivor : plan.survivors)
    std::ranges::for_each(warnings_about(survivor), print_warning);
  if (arguments.json) {
    print_json(json_of(plan));
  } else {
    print_table(plan);
  }
  return {};
}

Outcome<> run_apply(server::RecoverOptions options) {
  options.warn = print_warning;
  ASSIGN_OR_RETURN(const auto outcome, outcome_of(server::recover(options), recovery_failure));
  fmt::print(
      "{}: server '{}' of the new cluster {:x}, with the state after entry {}; last revision {}, new revisions start "
      "above {}, older ones are compacted\n",
      options.data, options.name, outcome.cluster.value(), outcome.index, outcome.revision_before, outcome.revision);
  std::fflush(stdout);
  warn_if_access_control_is_off(outcome);
  print_progress(
      server::parse_join(options.join)->size() == 1
          ? "start it with the same --join"
          : "create the other servers' directories from the same source, then start them all with the same --join");
  return {};
}

}  // namespace

void add_recover(const Command& top) {
  const Command recover = top.add_subcommand("recover", "rebuild a cluster that has permanently lost its quorum");
  recover.require_subcommand();

  const Command plan =
      recover.add_subcommand("plan", "show which data directory is the most advanced, and what is lost");
  const auto plan_arguments = std::make_shared<PlanArguments>();
  plan.add_string_list("directories", plan_arguments->directories, "data directories that survived");
  plan.require("directories");
  add_output_flag(plan, plan_arguments->json);
  plan.on_run([plan_arguments] { return run_plan(*plan_arguments); });

  const Command apply = recover.add_subcommand("apply", "create the data directory of one server of a new cluster");
  const auto options = std::make_shared<server::RecoverOptions>();
  apply.add_required("--from", options->from, "the directory that `recover plan` named; it is not modified");
  apply.add_required("--data", options->data, "the new directory; must not exist, or be empty");
  apply.add_required("--name", options->name, "the name of the server that will use the directory");
  apply.add_required("--join", options->join,
                     "the new cluster's servers, NAME=HOST:PORT,...: the same for all of them");
  apply.add_number("--above", options->above, {0, server::kBaseRevisionMax},
                   "the highest revision or token ever issued; needed only if the clock is not above it");
  add_segment_flag(apply, options->segment_bytes);
  apply.on_run([apply, options] {
    resolve_segment_flag(apply);
    return run_apply(*options);
  });
}

}  // namespace conclave::cli
