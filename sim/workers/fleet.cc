#include "sim/workers/fleet.h"

#include <utility>

#include <fmt/format.h>

#include "etcd/rpc.pb.h"

namespace conclave::sim {
namespace {

constexpr Duration kFleetStep = std::chrono::milliseconds(10);
constexpr Duration kFleetCheckInterval = std::chrono::milliseconds(100);
constexpr Duration kFleetCallTimeMax = std::chrono::seconds(30);

}  // namespace

Fleet::Fleet(const RunContext& context, RunResult& result)
    : random_(context.seed), is_verbose_(context.verbose), result_(result) {
  keyspace::Keyspace empty;
  empty.skip(LogIndex(1));
  region_.emplace(static_cast<env::Clock&>(*this), save_state(empty), random_.next());
  region_->count_crashes(FleetWorker::kTtl + std::chrono::seconds(10));
  run_for(std::chrono::seconds(5));
}

FleetWorker& Fleet::add_worker(FleetWorker::Traits traits) {
  return workers_.emplace_back(std::move(traits), random_.fork(), [this](const std::string& line) { trace(line); });
}

size_t Fleet::working_on() const {
  size_t count = 0;
  for (const FleetWorker& worker : workers_) count += worker.is_healthy() ? worker.working_on() : 0;
  return count;
}

void Fleet::trace(const std::string& line) const {
  if (is_verbose_) fmt::print("{} ms: {}\n", to_milliseconds(now_ - began_), line);
}

void Fleet::step() {
  now_ += kFleetStep;
  region_->step();
  if (const std::string why = region_->work_violation(); !why.empty()) require(false, why);
  for (FleetWorker& worker : workers_) worker.step(now_, *region_);
  for (const Check& violation : invariants_) {
    if (const std::string why = violation(); !why.empty()) require(false, why);
  }
}

void Fleet::run_for(Duration time) {
  for (const Instant end = now_ + time; now_ < end && !has_failed();) step();
}

void Fleet::require(bool holds, const std::string& violation) {
  ++result_.operations_attempted;
  if (holds || has_failed()) return;
  result_.verdict = Verdict::kLiveness;
  result_.message = fmt::format("after {} ms: {}", to_milliseconds(now_ - began_), violation);
}

void Fleet::require_for(Duration time, const Check& violation) {
  for (const Instant end = now_ + time; now_ < end && !has_failed(); run_for(kFleetCheckInterval)) {
    const std::string why = violation();
    require(why.empty(), why);
  }
}

void Fleet::require_within(Duration time, const Check& violation) {
  const Instant end = now_ + time;
  std::string why = violation();
  for (; !why.empty() && now_ < end && !has_failed(); why = violation()) run_for(kFleetCheckInterval);
  require(why.empty(), why);
}

bool Fleet::change_leader() {
  constexpr Duration kOutage = std::chrono::seconds(3);
  const bool crashes = random_.coin();
  for (size_t voter = 0; voter < Region::kVoters; ++voter) {
    trace(fmt::format("server {} is {}", voter, crashes ? "restarted" : "cut off"));
    if (crashes) region_->crash(voter);
    region_->cut_off(voter, now_ + kOutage);
    run_for(2 * kOutage);
  }
  count(crashes ? "restarts of all servers" : "changes of the leader");
  return crashes;
}

std::string Fleet::call_until_answered(std::string_view path, const std::string& request) {
  const Instant end = now_ + kFleetCallTimeMax;
  while (!has_failed()) {
    const std::shared_ptr<RegionCall> call = region_->call(random_.below(Region::kVoters), path, request);
    while (!call->has_ended() && now_ < end) step();
    if (!call->responses.empty()) return call->responses.front();
    call->cancel();
    require(now_ < end, fmt::format("{} fails: {}", path, call->status ? call->status->message : "no answer"));
    run_for(kFleetCheckInterval);
  }
  return {};
}

void Fleet::put(const std::string& key) {
  etcdserverpb::PutRequest request;
  request.set_key(key);
  (void)call<etcdserverpb::PutResponse>("/etcdserverpb.KV/Put", request);
}

void Fleet::finish() {
  result_.simulated_time = now_ - began_;
  result_.operations_acknowledged = result_.operations_attempted;
  result_.digest = random_.next() ^ state().digest();
}

}  // namespace conclave::sim
