// A suite is a function from a seed to a result. This file has the suite registry and the structure that most suites
// share: a safety phase under faults, then a liveness phase in which a healed majority (the "core") must make progress.
//
// A suite must depend only on its RunContext, so that the same context always gives the same result.
#pragma once

#include <functional>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/time.h"
#include "sim/run/decisions.h"
#include "sim/world/faults.h"
#include "sim/world/nemesis.h"
#include "sim/world/world.h"

namespace conclave::sim {

// The result of a run, which is also the exit code of `simulate`.
enum class Verdict : uint8_t {
  kOk = 0,
  kUsage = 1,
  kSafety = 2,
  kLiveness = 3,
  kCrash = 4,     // an ASSERT or a signal
  kCoverage = 5,  // a range of seeds missed an expected event or had too little load
  kDiverged = 6,  // two runs of the same seed gave different digests
};
[[nodiscard]] std::string_view to_string(Verdict verdict);

struct RunContext {
  uint64_t seed = 0;
  // The simulated duration of the safety phase.
  Duration time = std::chrono::seconds(60);
  bool verbose = false;  // the suite may print what happens to stderr
  // Suite-specific options from `--set name=value`.
  std::map<std::string, std::string> settings;
  // Created by the runner for this run. The suite passes it to its World.
  Decisions* decisions = nullptr;

  // Returns the numeric value of a setting, or `otherwise` if it is not set.
  [[nodiscard]] uint64_t setting(const std::string& name, uint64_t otherwise) const;
};

struct RunResult {
  Verdict verdict = Verdict::kOk;
  std::string message;     // on failure, one line that describes the first violated invariant
  std::string parameters;  // the SwarmParameters as text
  uint64_t digest = 0;
  uint64_t operations_attempted = 0;
  uint64_t operations_acknowledged = 0;
  Duration simulated_time{};  // the total simulated time
  // The simulated time during which clients were active. Zero means the whole run.
  Duration time_under_load{};
  uint64_t events = 0;
  // Suite-specific counters, which are summed over a range of seeds and printed.
  std::map<std::string, uint64_t> counts;

  // Filled in by the runner.
  uint64_t seed = 0;
  FaultCounters faults;
  uint64_t decisions_fired = 0;
  std::vector<uint64_t> marks;  // the hit count of each coverage mark, in the order of sorted_marks()
};

// Returns false if the run had fewer than 50 operations a simulated second, or fewer than half were acknowledged.
[[nodiscard]] bool has_enough_load(const RunResult& result);

inline constexpr uint64_t kLongRangeSeeds = 1000;

struct Suite {
  std::string name;
  std::string description;
  RunResult (*run)(RunContext& context) = nullptr;
  // For --coverage: the kinds of fault that must fire, and path fragments of the files whose REACHED marks must be hit.
  FaultSet expected;
  std::vector<std::string> coverage_mark_files;
  // Coverage marks that must be hit only if the range has at least kLongRangeSeeds seeds.
  std::vector<std::string> rare_coverage_marks;
  // Names in RunResult::counts whose sums must be above zero.
  std::vector<std::string> expected_counts;
  // Runs without enough load count as invalid.
  bool requires_load = false;
  // Without --seeds, the seeds from 1 to this one are run.
  uint64_t default_last_seed = 10;
};

// The suite registry. Names must be unique, and all_suites() keeps the registration order.
void add_suite(Suite suite);
[[nodiscard]] std::span<const Suite> all_suites();
[[nodiscard]] const Suite* find_suite(std::string_view name);

// --- The safety and liveness phases

struct RunPhases {
  Duration safety_duration = std::chrono::seconds(60);
  // After healing, the cluster must converge within liveness_timeout plus extra_liveness_time(). The optional callback
  // allows for the size of the state and is called once, at healing.
  Duration liveness_timeout = std::chrono::seconds(30);
  std::function<Duration()> extra_liveness_time;
  // How often `violation` and `has_converged` are polled. Checks that must see every event belong in the harness.
  Duration poll_interval = std::chrono::milliseconds(50);
  // Returns the first violated invariant, or "" if there is none.
  std::function<std::string()> violation;
  // Optional. Called right after healing, so that the harness can start its final operations.
  std::function<void(const std::vector<bool>& core)> on_healed;
  // Returns whether all required work has completed. If unset, liveness is not checked.
  std::function<bool()> has_converged;
  // Optional. Explains in the failure report why the cluster has not converged.
  std::function<std::string()> describe_stall;
  // Chooses the machines to heal. If unset, the nemesis chooses.
  std::function<std::vector<bool>()> choose_machines_to_heal;
  // Optional. Returns true to end the run early and successfully, when continuing would prove nothing.
  std::function<bool()> should_stop_early;
};
// Runs the safety and liveness phases, and stores the verdict, message, digest, simulated time and event count.
void run_two_phases(World& world, Nemesis& nemesis, const RunPhases& phases, RunResult& result);

// --- Building blocks of the `simulate` command, exposed for tests

// Runs one seed in this process, following `replay` if given. If `fired` is not null, it receives the decisions that
// fired.
[[nodiscard]] RunResult run_seed(const Suite& suite, const RunContext& context, const Replay* replay = nullptr,
                                 std::vector<Decision>* fired = nullptr);

// Returns the decisions of the current run, for crash reports, or null between runs.
[[nodiscard]] const Decisions* running_decisions();

// Reduces `decisions` by delta debugging to a subsequence for which `fails` is still true. `fails` must be true for the
// full list. Unless `trials_max` is reached, no single decision can be removed from the result.
[[nodiscard]] std::vector<Decision> shrink(std::vector<Decision> decisions,
                                           const std::function<bool(const std::vector<Decision>&)>& fails,
                                           uint64_t trials_max = 10'000);

}  // namespace conclave::sim
