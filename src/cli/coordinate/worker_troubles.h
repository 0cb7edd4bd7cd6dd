// Shows the workers that fail or hang, for `pool status` and `queue status`.
#pragma once

#include <string>
#include <vector>

#include <fmt/format.h>

#include "cli/output/json.h"
#include "conclave/pool.h"
#include "diagnosis/descriptions.h"
#include "text/quoting.h"

namespace conclave::cli {

[[nodiscard]] inline Json troubles_json(const std::vector<client::WorkerTrouble>& troubles) {
  return json_array(troubles, [](const client::WorkerTrouble& each) {
    return Json::object({json_bytes("worker", each.worker),
                         {"session", json_number(each.session)},
                         {"count", json_number(each.count)},
                         json_bytes("last", each.last)});
  });
}

inline void print_troubles(diagnosis::Trouble trouble, const std::string& name,
                           const std::vector<client::WorkerTrouble>& troubles) {
  for (const client::WorkerTrouble& each : troubles)
    fmt::print("{}\n", escape_controls(describe_trouble(trouble, name, each.worker, each.count, each.last)));
}

}  // namespace conclave::cli
