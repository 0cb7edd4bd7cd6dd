// A cluster and its workers, for the scenarios of the suite `workers`. A scenario is a function that lets time pass and
// says what must hold meanwhile. After the first violation no time passes any more.
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/random.h"
#include "sim/region/region.h"
#include "sim/run/runner.h"
#include "sim/workers/worker.h"

namespace conclave::sim {

class Fleet final : private env::Clock {
 public:
  Fleet(const RunContext& context, RunResult& result);

  [[nodiscard]] Random& random() { return random_; }
  [[nodiscard]] Duration random_time(Duration most) { return random_.between(Duration(), most); }
  [[nodiscard]] Instant now() override { return now_; }
  [[nodiscard]] bool has_failed() const { return result_.verdict != Verdict::kOk; }
  FleetWorker& add_worker(FleetWorker::Traits traits);
  [[nodiscard]] const std::deque<FleetWorker>& workers() const { return workers_; }
  // Sums up FleetWorker::working_on() of the healthy workers.
  [[nodiscard]] size_t working_on() const;

  void run_for(Duration time);
  // `violation` is asked ten times a second, and returns an empty string if all is well.
  using Check = std::function<std::string()>;
  void require_for(Duration time, const Check& violation);
  void require_within(Duration time, const Check& violation);
  // From now on, `violation` is asked in every step.
  void require_always(Check violation) { invariants_.push_back(std::move(violation)); }
  void require(bool holds, const std::string& violation);
  // Cuts off or crashes each voter in turn, so the leader changes at least once.
  // Returns whether the servers have restarted.
  bool change_leader();

  // Calls any voter, again and again until one has an answer that will not change.
  template <class Response, class Request>
  Response call(std::string_view path, const Request& request) {
    Response response;
    require(response.ParseFromString(call_until_answered(path, request.SerializeAsString())), "an answer is malformed");
    return response;
  }
  void put(const std::string& key);
  void count(const std::string& name) { ++result_.counts[name]; }
  [[nodiscard]] keyspace::Keyspace& state() { return region_->newest_keyspace(); }
  void finish();

 private:
  int64_t wall_milliseconds() override { return to_milliseconds(now_ - Instant()); }
  void step();
  void trace(const std::string& line) const;
  [[nodiscard]] std::string call_until_answered(std::string_view path, const std::string& request);

  Random random_;
  const bool is_verbose_;
  RunResult& result_;
  const Instant began_{std::chrono::seconds(1000)};
  Instant now_ = began_;
  std::deque<FleetWorker> workers_;
  std::vector<Check> invariants_;
  std::optional<Region> region_;
};

}  // namespace conclave::sim
