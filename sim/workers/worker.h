// A worker of the suite `workers`, on the production session core. It registers and reports as the libraries do.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/random.h"
#include "client/core/offers.h"
#include "client/core/owned_items.h"
#include "client/core/session_core.h"
#include "sim/region/session_link.h"

namespace conclave::sim {

inline constexpr const char* kFleetPool = "shards";
inline constexpr const char* kFleetQueue = "jobs";
// Every worker fails the items and tasks whose names begin like this.
inline constexpr const char* kPoisonPrefix = "poison";

class FleetWorker {
 public:
  static constexpr Duration kTtl = std::chrono::seconds(4);

  // A scenario may change these while the worker runs.
  struct Traits {
    std::string name;
    bool takes_tasks = false;
    uint32_t capacity = 4000;
    bool is_broken = false;    // it fails everything at once
    bool is_flapping = false;  // its process dies a few seconds after each start, and is started again
    Duration stop_time = std::chrono::milliseconds(50);  // from a recall until the item is given back
    Duration task_time = std::chrono::seconds(1);
    Duration failure_time{};
    std::string host{};
    Duration load_time{};   // from a grant until the item is served, less the time for which it was prepared
    bool prepares = false;  // a broken worker answers each offer with an error
  };

  using Trace = std::function<void(const std::string& line)>;
  FleetWorker(Traits wanted, Random random, Trace trace)
      : traits(std::move(wanted)), random_(random), trace_(std::move(trace)) {}

  void step(Instant now, Region& region);
  // Asks for no more work, as on SIGTERM.
  void begin_to_end();
  // Kills the process, and starts it again after the pause.
  void restart(Instant now, Duration pause) {
    dies_at_ = now;
    pause_ = pause;
  }
  void cut_off(Instant until) { link_.cut_off(until); }

  [[nodiscard]] bool is_healthy() const { return !traits.is_broken && !traits.is_flapping; }
  // Returns the items or tasks that it has and is not going to fail.
  [[nodiscard]] size_t working_on() const;
  [[nodiscard]] size_t stopping() const;
  // Returns the items that its process may be working on, or only those that it has also loaded.
  [[nodiscard]] std::vector<std::string> items(Instant now, bool only_loaded) const;
  // Returns when the oldest of the offers came that it has not answered.
  [[nodiscard]] Instant oldest_offer_at() const;
  [[nodiscard]] uint64_t done_count() const { return done_count_; }
  [[nodiscard]] uint64_t failure_count() const { return failure_count_; }

  Traits traits;

 private:
  struct Job {
    int64_t token = 0;
    Instant ends_at = kNever;
    bool fails = false;
    Instant loaded_at{};
  };
  struct Preparation {
    int64_t number = 0;
    Instant offered_at{};
    Instant answered_at = Instant::min();
    std::shared_ptr<RegionCall> answer{};
  };

  void begin_session(Instant now);
  void register_for_work(Instant now);
  void handle(Instant now, const client::SessionEvent& event);
  void answer_offers(Instant now, Region& region);
  void report(Instant now, const std::string& name, const Job& job);

  Random random_;
  Trace trace_;
  RegionLink link_;
  std::unique_ptr<client::SessionCore> session_;
  Instant starts_at_{};
  Instant dies_at_ = kNever;
  std::optional<Duration> pause_;
  bool has_served_ = false;  // in this process
  std::optional<client::OperationId> registration_;
  client::OwnedItems items_;
  client::Offers offers_;
  std::map<std::string, Preparation> preparations_;
  std::map<std::string, Job> jobs_;
  std::map<client::OperationId, std::pair<std::string, int64_t>> reports_;
  uint64_t done_count_ = 0;
  uint64_t failure_count_ = 0;
};

}  // namespace conclave::sim
