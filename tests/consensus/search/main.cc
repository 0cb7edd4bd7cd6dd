// The command line of the search over src/raft (docs/internals/testing.md). It exits with 1 after the first failure.
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <random>
#include <string>
#include <vector>

#include <CLI/CLI.hpp>

#include "base/assert.h"
#include "tests/consensus/search/explorer.h"
#include "tests/consensus/search/shrink.h"

namespace conclave::search {
namespace {

// The search in progress, for the assertion hook.
struct Round {
  const Theme* theme = nullptr;
  const Explorer* explorer = nullptr;
  uint64_t seed = 0;
  uint64_t run = 0;
};
Round present;

double cpu_seconds() {
  return static_cast<double>(std::clock()) / CLOCKS_PER_SEC;
}

[[noreturn]] void report_failure(const std::string& failure) {
  fmt::print("FAILED after {:.1f} s of CPU time: {}\n", cpu_seconds(), failure);
  fmt::print("To repeat it: raft_search --theme {} --seed {} --runs {}\n", present.theme->name, present.seed,
             present.run);
  fmt::print("As a scenario for src/raft/testdata:\n\n");
  print_shrunk_scenario(*present.theme, present.explorer->schedule(), failure);
  std::_Exit(EXIT_FAILURE);
}

void search_theme(const Theme& theme, uint64_t seed, uint64_t runs) {
  Explorer explorer(theme, seed);
  present = {.theme = &theme, .explorer = &explorer, .seed = seed};
  const double begin = cpu_seconds();
  for (present.run = 1; present.run <= runs; ++present.run) {
    if (const std::string violation = explorer.run_once(); !violation.empty()) report_failure(violation);
  }
  fmt::print("{:12} seed {}: {} runs, {} states, {:.1f} s\n", theme.name, seed, runs, explorer.states(),
             cpu_seconds() - begin);
  (void)std::fflush(stdout);
}

int search_main(int count, char** arguments) {
  std::vector<std::string> names;
  names.reserve(kThemes.size());
  for (const Theme& theme : kThemes) names.emplace_back(theme.name);
  std::string only;
  uint64_t seed = std::random_device()();
  uint64_t runs = 100'000;
  double minutes = 0;
  CLI::App app("Searches schedules of Raft for one that breaks safety or leaves a majority stuck.");
  app.add_option("--theme", only, "Only this theme")->check(CLI::IsMember(names));
  app.add_option("--seed", seed, "The first seed; by default a fresh one");
  app.add_option("--runs", runs, "Runs for each theme and seed")->check(CLI::PositiveNumber)->capture_default_str();
  app.add_option("--minutes", minutes, "Go on with further seeds until this much CPU time is used");
  CLI11_PARSE(app, count, arguments);
  set_assertion_hook(&report_failure);
  for (bool is_first = true;; is_first = false, ++seed) {
    for (const Theme& theme : kThemes) {
      if (!is_first && cpu_seconds() >= 60 * minutes) {
        fmt::print("Nothing found in {:.0f} s of CPU time.\n", cpu_seconds());
        return EXIT_SUCCESS;
      }
      if (only.empty() || only == theme.name) search_theme(theme, seed, runs);
    }
  }
}

}  // namespace
}  // namespace conclave::search

int main(int count, char** arguments) {
  return conclave::search::search_main(count, arguments);
}
