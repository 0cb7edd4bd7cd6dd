#include "sim/vectors/suite.h"

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <memory>

#include <fmt/format.h>

#include "conclave/v1/pool.pb.h"
#include "sim/node/node_cluster.h"
#include "sim/node/node_suite.h"
#include "sim/vectors/recorder.h"

namespace conclave::sim {
namespace {

constexpr size_t kRecordingClients = 4;
constexpr size_t kPoolItems = 6;
// A shorter vector has met no server.
constexpr size_t kVectorStepsMin = 20;
constexpr Duration kRecordingPollInterval = std::chrono::milliseconds(100);

// Keeps some clients recording, and changes the items of their pool.
class Recording {
 public:
  Recording(World& world, NodeCluster& cluster, uint64_t seed, RunResult& result)
      : world_(world), cluster_(cluster), seed_(seed), random_(seed), result_(result) {}

  void poll() {
    for (std::shared_ptr<VectorRecorder>& recorder : recorders_) {
      if (recorder != nullptr && !recorder->has_ended()) continue;
      if (recorder != nullptr) keep(*recorder);
      recorder = std::make_shared<VectorRecorder>(world_, cluster_, random_.fork(), result_);
      recorder->start();
    }
    v1::CreatePool pool;
    pool.set_name(VectorRecorder::kPool);
    const size_t node = cluster_.pick_server();
    cluster_.call(node, "/conclave.v1.Pools/Create", pool);
    const std::string item = fmt::format("{}/i{}", VectorRecorder::kPool, random_.below(kPoolItems));
    if (random_.chance(1, 4)) {
      cluster_.erase(node, item);
    } else {
      cluster_.put(node, item, NodeCheck::kRepeatableValuePrefix + cluster_.next_value());
    }
    world_.scheduler().schedule(world_.now() + kRecordingPollInterval, [this] { poll(); });
  }

  [[nodiscard]] nlohmann::json finish() {
    for (const std::shared_ptr<VectorRecorder>& recorder : recorders_) {
      recorder->end();
      keep(*recorder);
    }
    return std::move(vectors_);
  }

 private:
  void keep(const VectorRecorder& recorder) {
    nlohmann::json vector = recorder.vector(fmt::format("seed {}, session {}", seed_, vectors_.size() + 1));
    if (vector.at("steps").size() < kVectorStepsMin) return;
    ++result_.counts["vectors"];
    result_.counts["steps"] += vector.at("steps").size();
    vectors_.push_back(std::move(vector));
  }

  World& world_;
  NodeCluster& cluster_;
  const uint64_t seed_;
  Random random_;
  RunResult& result_;
  std::array<std::shared_ptr<VectorRecorder>, kRecordingClients> recorders_;
  nlohmann::json vectors_ = nlohmann::json::array();
};

RunResult run_vectors(RunContext& context) {
  const SwarmLimits limits{
      .nodes_min = 3, .nodes_max = 3, .allowed = SwarmLimits::everything().allowed, .unbounded_damage_percent = 0};
  const SwarmParameters parameters = draw_swarm_parameters(context.seed, limits);
  NodeKnobs knobs = draw_node_knobs(parameters);
  knobs.is_spare.assign(parameters.nodes, false);
  knobs.upgrade_of_all_after = {};
  RunResult result;
  result.parameters = describe(parameters);
  NodeServer::set_verbose(context.verbose);
  World world(parameters, *context.decisions);
  NodeCluster cluster(world, knobs, false, result);
  Recording recording(world, cluster, context.seed, result);
  Nemesis nemesis(world);
  cluster.install();
  recording.poll();
  // The replay is this suite's check. The cluster's checkers do not know what these clients have asked for.
  const RunPhases phases{.safety_duration = context.time,
                         .should_stop_early = [&] { return cluster.check().has_silent_loss(); }};
  run_two_phases(world, nemesis, phases, result);
  const nlohmann::json vectors = recording.finish();
  if (const auto out = context.settings.find("out"); out != context.settings.end()) {
    std::error_code ignored;
    std::filesystem::create_directories(out->second, ignored);
    const std::string path = fmt::format("{}/{}.json", out->second, context.seed);
    if (!(std::ofstream(path) << vectors << std::endl)) {  // NOLINT(performance-avoid-endl): flushing shows an error
      result.verdict = Verdict::kUsage;
      result.message = "cannot write " + path;
    }
  }
  return result;
}

}  // namespace

void add_vectors_suite() {
  add_suite(
      {.name = "vectors",
       .description = "the C++ session core under faults, written down for the other languages with --set out=DIR",
       .run = &run_vectors,
       .expected_counts = {"vectors"},
       .default_last_seed = 20});
}

}  // namespace conclave::sim
