#include "sim/run/runner.h"

#include <algorithm>
#include <charconv>
#include <cstring>

#include "base/assert.h"
#include "base/mark.h"
#include "sim/run/range.h"

namespace conclave::sim {
namespace {

std::vector<Suite>& registry() {
  static std::vector<Suite> suites;
  return suites;
}

const Decisions* current_decisions = nullptr;

}  // namespace

const Decisions* running_decisions() {
  return current_decisions;
}

std::string_view to_string(Verdict verdict) {
  switch (verdict) {
    case Verdict::kOk:
      return "ok";
    case Verdict::kUsage:
      return "usage";
    case Verdict::kSafety:
      return "safety violation";
    case Verdict::kLiveness:
      return "liveness failure";
    case Verdict::kCrash:
      return "crash";
    case Verdict::kCoverage:
      return "coverage";
    case Verdict::kDiverged:
      return "digests differ";
  }
  UNREACHABLE();
}

uint64_t RunContext::setting(const std::string& name, uint64_t otherwise) const {
  const auto it = settings.find(name);
  if (it == settings.end()) return otherwise;
  uint64_t number = 0;
  const char* end = it->second.data() + it->second.size();
  const auto parsed = std::from_chars(it->second.data(), end, number);
  return parsed.ec == std::errc() && parsed.ptr == end ? number : otherwise;
}

bool has_enough_load(const RunResult& result) {
  const Duration time_under_load =
      result.time_under_load == Duration(0) ? result.simulated_time : result.time_under_load;
  const auto tenths = static_cast<uint64_t>(to_milliseconds(time_under_load) / 100);
  return result.operations_attempted >= 5 * tenths && result.operations_acknowledged * 2 >= result.operations_attempted;
}

void add_suite(Suite suite) {
  ASSERT(find_suite(suite.name) == nullptr && suite.run != nullptr);
  registry().push_back(std::move(suite));
}

std::span<const Suite> all_suites() {
  return registry();
}

const Suite* find_suite(std::string_view name) {
  for (const Suite& suite : registry()) {
    if (suite.name == name) return &suite;
  }
  return nullptr;
}

std::vector<const Mark*> sorted_marks() {
  std::vector<const Mark*> marks(all_coverage_marks().begin(), all_coverage_marks().end());
  std::ranges::sort(marks, [](const Mark* a, const Mark* b) {
    const int names = std::strcmp(a->name, b->name);
    if (names != 0) return names < 0;
    const int files = std::strcmp(a->file, b->file);
    return files != 0 ? files < 0 : a->line < b->line;
  });
  return marks;
}

RunResult run_seed(const Suite& suite, const RunContext& context, const Replay* replay, std::vector<Decision>* fired) {
  const std::vector<const Mark*> marks = sorted_marks();
  std::vector<uint64_t> before;
  before.reserve(marks.size());
  for (const Mark* mark : marks) before.push_back(mark->hits);
  Decisions decisions(context.seed);
  if (replay != nullptr) decisions.set_replay(*replay);
  RunContext mine = context;
  mine.decisions = &decisions;
  current_decisions = &decisions;
  RunResult result = suite.run(mine);
  current_decisions = nullptr;
  result.seed = context.seed;
  result.faults = decisions.counters();
  result.decisions_fired = decisions.fired_count();
  for (size_t i = 0; i < marks.size(); ++i) result.marks.push_back(marks[i]->hits - before[i]);
  if (fired != nullptr) *fired = decisions.fired();
  return result;
}

void run_two_phases(World& world, Nemesis& nemesis, const RunPhases& phases, RunResult& result) {
  const Instant began = world.now();
  const auto look = [&] {
    if (!phases.violation) return false;
    result.message = phases.violation();
    if (result.message.empty()) return false;
    result.verdict = Verdict::kSafety;
    return true;
  };
  const auto finish = [&] {
    result.digest = world.digest().value();
    result.simulated_time = world.now() - began;
    result.events = world.scheduler().events_run();
  };
  nemesis.start();
  const Instant safe_until = began + phases.safety_duration;
  while (world.now() < safe_until) {
    world.run_for(std::min(phases.poll_interval, Duration(safe_until - world.now())));
    if (look() || (phases.should_stop_early && phases.should_stop_early())) return finish();
  }
  std::vector<bool> core;
  if (phases.choose_machines_to_heal) {
    core = phases.choose_machines_to_heal();
    nemesis.heal(core);
  } else {
    core = nemesis.heal_majority();
  }
  if (phases.on_healed) phases.on_healed(core);
  if (!phases.has_converged) return finish();
  const Duration liveness_timeout =
      phases.liveness_timeout + (phases.extra_liveness_time ? phases.extra_liveness_time() : Duration());
  const Instant live_until = world.now() + liveness_timeout;
  while (!phases.has_converged()) {
    if (world.now() >= live_until) {
      result.verdict = Verdict::kLiveness;
      result.message =
          fmt::format("not converged {} ms after the core was healed{}{}", to_milliseconds(liveness_timeout),
                      phases.describe_stall ? ": " : "", phases.describe_stall ? phases.describe_stall() : "");
      return finish();
    }
    world.run_for(phases.poll_interval);
    if (look() || (phases.should_stop_early && phases.should_stop_early())) return finish();
  }
  finish();
}

}  // namespace conclave::sim
