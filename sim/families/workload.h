// Families of tasks for a suite that has regions: their workers and producers, and an operator who cancels, purges and
// retries their tasks.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>

#include "base/random.h"
#include "sim/families/check.h"
#include "sim/families/client.h"
#include "sim/region/region.h"

namespace conclave::sim {

class FamilyWorkload {
 public:
  // Without faults, this is enough for the longest delay, and for a worker's longest rest.
  static constexpr Duration kTimeToEndMax = std::chrono::seconds(90);

  // The queues' names begin with `space`. `counts` must outlive the workload.
  FamilyWorkload(std::string space, uint64_t seed, std::map<std::string, uint64_t>& counts);

  // `region` is where the queues are at home, or null. Returns what has gone wrong, or an empty string.
  [[nodiscard]] const std::string& step(Instant now, Region* region, bool has_faults);
  // Returns an empty string if every family has ended.
  [[nodiscard]] std::string why_unfinished(Region& region) const;

 private:
  // Returns whether all have their settings.
  [[nodiscard]] bool declare_queues(Region& region);
  void act_as_operator(Region& region);
  void call(Region& region, std::string_view path, const google::protobuf::MessageLite& request);

  const std::string space_;
  Random random_;
  FamilyCheck check_;
  std::deque<FamilyClient> clients_;
  std::optional<keyspace::ClusterHistory> home_;
  Revision checked_;
  bool has_queues_ = false;
};

}  // namespace conclave::sim
