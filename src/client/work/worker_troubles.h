// Converts the workers that the description of a pool or a queue names.
#pragma once

#include <vector>

#include "conclave/pool.h"
#include "conclave/v1/pool.pb.h"

namespace conclave::client {

[[nodiscard]] inline std::vector<WorkerTrouble> troubles_of(
    const google::protobuf::RepeatedPtrField<v1::WorkerTrouble>& troubles) {
  std::vector<WorkerTrouble> out;
  for (const v1::WorkerTrouble& each : troubles)
    out.push_back({.worker = each.worker(), .session = each.session(), .count = each.count(), .last = each.last()});
  return out;
}

}  // namespace conclave::client
