#include "tests/consensus/search/shrink.h"

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <utility>

#include "base/assert.h"
#include "tests/consensus/search/run.h"

namespace conclave::search {
namespace {

// These are set in the child, for its assertion hook.
struct Trial {
  std::string expected;
  std::string* scenario = nullptr;
};
Trial trial;

// Two failures are the same if they differ only in their numbers.
std::string without_numbers(std::string text) {
  std::erase_if(text, [](char letter) { return letter >= '0' && letter <= '9'; });
  return text;
}

[[noreturn]] void end_trial(const std::string& failure) {
  if (trial.scenario != nullptr) {
    fmt::print("# {}\n{}", failure.substr(0, failure.find('\n')), *trial.scenario);
    (void)std::fflush(stdout);
  }
  std::_Exit(without_numbers(failure) == trial.expected ? EXIT_FAILURE : EXIT_SUCCESS);
}

bool fails_alike(const Theme& theme, const Schedule& schedule, const std::string& failure, bool prints) {
  (void)std::fflush(stdout);
  const pid_t child = fork();
  ASSERT(child >= 0);
  if (child == 0) {
    std::string scenario;
    trial = {.expected = without_numbers(failure), .scenario = prints ? &scenario : nullptr};
    set_assertion_hook(&end_trial);
    close(STDERR_FILENO);  // Every trial would print its failed assertion.
    Run run(theme, trial.scenario);
    for (const Step& step : schedule.steps) {
      if (!run.is_over()) run.take(step);
    }
    run.finish(schedule.ending);
    end_trial(run.violation());
  }
  int status = 0;
  return waitpid(child, &status, 0) == child && WIFEXITED(status) && WEXITSTATUS(status) == EXIT_FAILURE;
}

}  // namespace

void print_shrunk_scenario(const Theme& theme, Schedule schedule, const std::string& failure) {
  const auto try_instead = [&](Schedule simpler) {
    if (fails_alike(theme, simpler, failure, false)) schedule = std::move(simpler);
  };
  for (size_t before = 0; std::exchange(before, schedule.steps.size()) != schedule.steps.size();) {
    for (const ptrdiff_t count : {32, 16, 8, 4, 3, 2, 1}) {
      const ptrdiff_t stride = std::max<ptrdiff_t>(1, count / 2);
      for (ptrdiff_t end = std::ssize(schedule.steps); end >= count;
           end = std::min(end - stride, std::ssize(schedule.steps))) {
        Schedule shorter = schedule;
        shorter.steps.erase(shorter.steps.begin() + end - count, shorter.steps.begin() + end);
        try_instead(std::move(shorter));
      }
    }
    try_instead({.steps = schedule.steps, .ending = {.centre = schedule.ending.centre}});
  }
  fails_alike(theme, schedule, failure, true);
}

}  // namespace conclave::search
