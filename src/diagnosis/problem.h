// A problem is a finding together with the namespace, lock, pool or queue that it is about.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "conclave/v1/monitoring.pb.h"

namespace conclave::diagnosis {

using Problem = v1::Diagnosis::Problem;
using Problems = std::vector<Problem>;

inline constexpr std::string_view kWarning = "warning";
inline constexpr std::string_view kNote = "note";

struct Subject {
  std::string_view kind;
  std::string_view name;
};

// `finding` is the name that programs match.
[[nodiscard]] Problem make_problem(Subject subject, std::string_view severity, std::string_view finding,
                                   std::string text, std::string remedy);

}  // namespace conclave::diagnosis
