// Runs a range of seeds in worker processes and summarizes the results. Results are sorted by seed, so the summary does
// not depend on the number of workers.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/mark.h"
#include "sim/run/runner.h"

namespace conclave::sim {

// Returns all REACHED coverage marks, sorted by name, file and line.
[[nodiscard]] std::vector<const Mark*> sorted_marks();

struct RangeOptions {
  const Suite* suite = nullptr;
  RunContext context;  // the seed is overwritten for each run
  uint64_t first = 1;
  uint64_t last = 1;
  uint64_t jobs = 1;
  bool check_determinism = false;  // run each seed again and compare
  bool coverage = false;
  uint64_t min_fires_per_fault = 1;  // each expected kind of fault must fire at least this often
  uint64_t min_seeds_per_fault = 1;  // each expected kind of fault must fire in at least this many seeds
  bool json = false;
  std::string program;  // argv[0], for printing the command that reproduces a failure
};

// Returns the command line that reruns this seed.
[[nodiscard]] std::string reproduction_command(const RangeOptions& options, uint64_t seed);
// Returns the git commit that this program was built from, or "unknown".
[[nodiscard]] std::string_view build_commit();
// Formats the report of a failed run: commit, seed, command and first violated invariant.
[[nodiscard]] std::string failure_report(const RangeOptions& options, const RunResult& result);

// Runs `body` in a child process and returns its verdict. Returns kCrash if the child dies from a signal or exceeds a
// nonzero `seconds_max`. `quiet` discards the child's output.
[[nodiscard]] Verdict run_in_child(const std::function<Verdict()>& body, unsigned seconds_max, bool quiet);

// Reruns a crashing seed and returns the decisions that fired, or nothing if the child could not report them.
[[nodiscard]] std::vector<Decision> decisions_before_crash(const RangeOptions& options, uint64_t seed);

// Installs handlers that print the failure report and exit with code 4 on a failed ASSERT or a fatal signal.
void install_crash_reporter(const RangeOptions& options, uint64_t seed);

// Runs all seeds and prints the failures and a summary. Returns the verdict of the first failed seed, or else that of
// the coverage check.
[[nodiscard]] Verdict run_range(const RangeOptions& options);

}  // namespace conclave::sim
