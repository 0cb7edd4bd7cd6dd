// Visits all keys that have a lease, in slices. Claims and group members are such keys, and are usually few among many
// others. Entries may be applied between slices, so the result is not a consistent snapshot.
#pragma once

#include <algorithm>
#include <cstdint>
#include <limits>
#include <string>
#include <vector>

#include "keyspace/interface.h"

namespace conclave::api {

class LeasedKeyScan {
 public:
  // Subtracts the work done from `units`. Returns true when the scan is complete.
  template <class Visit>
  bool step(const keyspace::Keyspace& keyspace, uint32_t& units, Visit visit) {
    const keyspace::KeyspaceView view(keyspace);
    const auto& leases = keyspace.tables().leases();
    for (auto lease = leases.lower_bound(lease_); lease != leases.end();) {
      if (lease->first != lease_) next_key_.clear();
      lease_ = lease->first;
      if (units == 0) return false;
      const std::vector<std::string> keys = view.lease_keys(lease_, next_key_, kKeysPerStep);
      units -= std::min(units, static_cast<uint32_t>(1 + keys.size() * kWorkUnitsPerKey));
      for (const std::string& key : keys) {
        if (const std::optional<keyspace::KeyValue> found = view.get(key)) visit(*found);
      }
      if (keys.size() < kKeysPerStep) {
        ++lease;
      } else {
        next_key_ = keys.back() + '\0';
      }
    }
    return true;
  }

 private:
  static constexpr size_t kKeysPerStep = 32;
  static constexpr size_t kWorkUnitsPerKey = 8;

  LeaseId lease_{std::numeric_limits<int64_t>::min()};
  std::string next_key_;
};

}  // namespace conclave::api
