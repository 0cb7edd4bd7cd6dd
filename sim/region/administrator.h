// Gives a region the features that a restore or a move must get along with: access control, limits, a schedule, a
// spare, and reboots with permits. The seed chooses which.
#pragma once

#include <map>
#include <memory>
#include <string>

#include <google/protobuf/message_lite.h>

#include "base/random.h"
#include "sim/region/region.h"

namespace conclave::sim {

class RegionAdministrator {
 public:
  // The limits and the schedule are those of the namespace `space`, whose prefix is its name and a slash.
  RegionAdministrator(std::string space, uint64_t seed, std::map<std::string, uint64_t>& counts);

  // For a workload that keeps its results for an hour, and would rightly come to a halt at the usual quota.
  void use_large_quota() { quota_bytes_ = uint64_t{1} << 26U; }
  // Call this after each step of the region. Returns a violation, or "".
  [[nodiscard]] std::string step(Instant now, Region& region, bool has_faults);
  // Counts the features that `state` has, each with a name that begins with `what`.
  void count_features(const std::string& what, const keyspace::Keyspace& state);
  // Returns whether the schedule exists, and has put no task after `revision`.
  [[nodiscard]] bool is_schedule_stuck(const keyspace::Keyspace& state, Revision revision) const;

 private:
  std::shared_ptr<RegionCall> call(Region& region, const std::string& path,
                                   const google::protobuf::MessageLite& request);
  void set_up_access_control(Region& region);
  void set_up_namespace(Region& region);
  void keep_spare_busy(Instant now, Region& region);
  void reboot_with_permit(Region& region);

  const std::string space_;
  Random random_;
  std::map<std::string, uint64_t>& counts_;
  const bool has_access_control_ = random_.coin();
  const bool has_limits_ = random_.coin();
  const bool has_schedule_ = random_.coin();
  const bool has_spare_ = random_.coin();
  const bool has_permits_ = random_.coin();
  uint64_t quota_bytes_ = uint64_t{1} << 20U;
  std::shared_ptr<RegionCall> permit_;
  size_t rebooting_server_ = 0;
};

}  // namespace conclave::sim
