// The command line of the simulator: one seed, a range of seeds, a replay, or the shrinking of a failure.
#include <charconv>
#include <chrono>
#include <cstdio>
#include <fstream>
#include <sstream>

#include <CLI/CLI.hpp>

#include "sim/access/access_suite.h"
#include "sim/all/suite.h"
#include "sim/coordination/layers_suite.h"
#include "sim/families/suite.h"
#include "sim/formation/members_suite.h"
#include "sim/formation/suite.h"
#include "sim/formation/volumes_suite.h"
#include "sim/move/suite.h"
#include "sim/names/suite.h"
#include "sim/namespaces/suite.h"
#include "sim/node/node_suite.h"
#include "sim/node/space_suite.h"
#include "sim/node/stale_suite.h"
#include "sim/node/starts_suite.h"
#include "sim/node/upkeep_suite.h"
#include "sim/quorum/suite.h"
#include "sim/quorum/tolerance_suite.h"
#include "sim/raft/raft_suite.h"
#include "sim/recovery/suite.h"
#include "sim/run/range.h"
#include "sim/run/runner.h"
#include "sim/schedules/suite.h"
#include "sim/slow/suite.h"
#include "sim/spares/suite.h"
#include "sim/timeline/suite.h"
#include "sim/vectors/suite.h"
#include "sim/workers/suite.h"
#include "sim/world/world_suite.h"

namespace conclave::sim {
namespace {

bool parse_range(const std::string& text, uint64_t& first, uint64_t& last) {
  const char* end = text.data() + text.size();
  const auto low = std::from_chars(text.data(), end, first);
  if (low.ec != std::errc()) return false;
  if (low.ptr == end) {
    last = first;
    return true;
  }
  if (*low.ptr != '-') return false;
  const auto high = std::from_chars(low.ptr + 1, end, last);
  return high.ec == std::errc() && high.ptr == end && first <= last;
}

// "primitives" is accepted as an alias for the layers suite.
std::string resolve_alias(const std::string& suite) {
  return suite == "primitives" ? "layers" : suite;
}

int usage(const std::string& problem) {
  std::fputs((problem + "\n").c_str(), stderr);
  return static_cast<int>(Verdict::kUsage);
}

void print_run(const RunResult& result) {
  for (const auto& [name, count] : result.counts) fmt::print("{:<60}{:>12}\n", name, count);
  fmt::print(
      "{}: seed {}, {} ms simulated, {} events, {} operations ({} acknowledged), {} decisions fired, digest {:016x}\n",
      to_string(result.verdict), result.seed, to_milliseconds(result.simulated_time), result.events,
      result.operations_attempted, result.operations_acknowledged, result.decisions_fired, result.digest);
}

// Runs one seed without forking, so that it can be debugged.
Verdict run_single(const RangeOptions& options, uint64_t seed, const Replay* replay) {
  RunContext context = options.context;
  context.seed = seed;
  install_crash_reporter(options, seed);
  RunResult result = run_seed(*options.suite, context, replay);
  if (options.check_determinism && result.verdict == Verdict::kOk) {
    const RunResult again = run_seed(*options.suite, context, replay);
    if (again.digest != result.digest) {
      result.verdict = Verdict::kDiverged;
      result.message = fmt::format("the same seed gave digest {:016x}, then {:016x}", result.digest, again.digest);
    }
  }
  if (result.verdict != Verdict::kOk) fmt::print("{}\n", failure_report(options, result));
  fmt::print("world {}\n", result.parameters);
  print_run(result);
  return result.verdict;
}

Verdict shrink_seed(const RangeOptions& options, uint64_t seed, const std::string& path) {
  RunContext context = options.context;
  context.seed = seed;
  Replay all{.suite = options.suite->name,
             .seed = seed,
             .seconds = static_cast<uint64_t>(context.time.count() / 1'000'000'000),
             .mode = ReplayMode::kKeepOnly};
  const auto began = std::chrono::steady_clock::now();
  const Verdict wanted = run_in_child([&] { return run_seed(*options.suite, context).verdict; }, 0, true);
  if (wanted == Verdict::kOk) {
    fmt::print("seed {} does not fail\n", seed);
    return Verdict::kOk;
  }
  const auto took = std::chrono::duration_cast<std::chrono::seconds>(std::chrono::steady_clock::now() - began).count();
  const auto seconds_max = static_cast<unsigned>(took * 10 + 10);
  if (wanted == Verdict::kCrash) {
    all.decisions = decisions_before_crash(options, seed);
  } else {
    const RunResult result = run_seed(*options.suite, context, nullptr, &all.decisions);
    if (result.verdict != wanted) return Verdict::kDiverged;
  }
  const size_t before = all.decisions.size();
  uint64_t trials = 0;
  all.decisions = shrink(all.decisions, [&](const std::vector<Decision>& kept) {
    ++trials;
    Replay trial = all;
    trial.decisions = kept;
    return run_in_child([&] { return run_seed(*options.suite, context, &trial).verdict; }, seconds_max, true) == wanted;
  });
  std::ofstream file(path);
  file << to_text(all);
  file.close();
  fmt::print("{}: {} decisions fired, {} are enough, after {} trials\n", to_string(wanted), before,
             all.decisions.size(), trials);
  fmt::print("written to {}; run `{} {} --replay {}`\n", path, options.program, options.suite->name, path);
  return file ? wanted : Verdict::kUsage;
}

int simulate_main(int argc, char** argv) {
  CLI::App app("Runs Conclave in a simulated world.");
  std::string suite = "node";  // the default suite
  std::string seeds;
  uint64_t seed = 0;
  uint64_t seconds = 60;
  std::string replay_path;
  std::string shrink_path = "decisions.txt";
  std::vector<std::string> settings;
  RangeOptions options;
  bool shrinks = false;
  bool lists = false;
  app.add_option("suite", suite, "the suite to run (default: node)");
  app.add_flag("--list", lists, "print the suites");
  app.add_option("--seeds", seeds, "range of seeds, as FIRST-LAST (default: depends on the suite)");
  CLI::Option* single = app.add_option("--seed", seed, "run a single seed without forking");
  app.add_option("--seconds", seconds, "simulated seconds of fault injection")->check(CLI::Range(1, 1'000'000));
  app.add_option("--jobs", options.jobs, "worker processes")->check(CLI::Range(1, 256));
  app.add_flag("--twice", options.check_determinism, "run each seed twice and compare digests");
  app.add_flag("--json", options.json, "print one JSON object as the last line");
  app.add_flag("--coverage", options.coverage, "fail if an expected fault or mark never happened");
  app.add_option("--coverage-fires", options.min_fires_per_fault, "how often each expected fault must fire");
  app.add_option("--coverage-seeds", options.min_seeds_per_fault, "in how many seeds each expected fault must fire");
  app.add_flag("--shrink", shrinks, "find the fewest decisions that make --seed fail");
  app.add_option("--out", shrink_path, "file that --shrink writes");
  app.add_option("--replay", replay_path, "replay the fault decisions in this file");
  app.add_option("--set", settings, "a suite-specific setting, as name=value");
  app.add_flag("--verbose", options.context.verbose, "print a trace of the run to stderr");
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    const int code = app.exit(error);
    return code == 0 ? 0 : static_cast<int>(Verdict::kUsage);
  }
  if (lists) {
    for (const Suite& each : all_suites()) fmt::print("{:<16}{}\n", each.name, each.description);
    return 0;
  }
  suite = resolve_alias(suite);
  options.suite = find_suite(suite);
  if (options.suite == nullptr) return usage(fmt::format("no suite '{}'; --list prints them", suite));
  options.program = argv[0];
  for (const std::string& each : settings) {
    const size_t equals = each.find('=');
    if (equals == std::string::npos) return usage(fmt::format("--set {}: expected name=value", each));
    options.context.settings[each.substr(0, equals)] = each.substr(equals + 1);
  }
  options.context.time = std::chrono::seconds(seconds);
  if (!replay_path.empty()) {
    std::ifstream file(replay_path);
    std::stringstream text;
    text << file.rdbuf();
    if (!file) return usage(fmt::format("cannot read {}", replay_path));
    const Result<Replay> replay = parse_replay(text.str());
    if (!replay) return usage(fmt::format("{}: {}", replay_path, replay.error().message));
    if (resolve_alias(replay->suite) != suite)
      return usage(fmt::format("{} belongs to suite {}", replay_path, replay->suite));
    options.context.time = std::chrono::seconds(replay->seconds);
    return static_cast<int>(run_single(options, replay->seed, &*replay));
  }
  if (shrinks) {
    if (single->empty()) return usage("--shrink needs --seed");
    return static_cast<int>(shrink_seed(options, seed, shrink_path));
  }
  if (!single->empty()) return static_cast<int>(run_single(options, seed, nullptr));
  if (seeds.empty()) {
    options.first = 1;
    options.last = options.suite->default_last_seed;
  } else if (!parse_range(seeds, options.first, options.last)) {
    return usage(fmt::format("--seeds {}: expected FIRST-LAST", seeds));
  }
  return static_cast<int>(run_range(options));
}

}  // namespace
}  // namespace conclave::sim

int main(int argc, char** argv) {
  conclave::sim::add_node_suite();
  conclave::sim::add_upkeep_suite();
  conclave::sim::add_space_suite();
  conclave::sim::add_starts_suite();
  conclave::sim::add_stale_suite();
  conclave::sim::add_slow_suite();
  conclave::sim::add_names_suite();
  conclave::sim::add_spares_suite();
  conclave::sim::add_quorum_suite();
  conclave::sim::add_tolerance_suite();
  conclave::sim::add_layers_suite();
  conclave::sim::add_access_suite();
  conclave::sim::add_namespaces_suite();
  conclave::sim::add_schedules_suite();
  conclave::sim::add_timeline_suite();
  conclave::sim::add_all_suite();
  conclave::sim::add_vectors_suite();
  conclave::sim::add_formation_suite();
  conclave::sim::add_volumes_suite();
  conclave::sim::add_members_suite();
  conclave::sim::add_recovery_suite();
  conclave::sim::add_move_suite();
  conclave::sim::add_families_suite();
  conclave::sim::add_workers_suite();
  conclave::sim::add_deploys_suite();
  conclave::sim::add_world_suites();
  conclave::sim::add_raft_suites();
  conclave::sim::add_raft_graphs_suite();
  return conclave::sim::simulate_main(argc, argv);
}
