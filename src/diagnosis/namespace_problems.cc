#include "diagnosis/namespace_problems.h"

#include <algorithm>
#include <cmath>

#include <fmt/format.h>

#include "text/sizes.h"

namespace conclave::diagnosis {
namespace {

using Space = v1::NamespaceDescription;

constexpr double kNearlyFullShare = 0.9;

void check_namespace(const Space& space, Problems& problems) {
  const std::string& name = space.name();
  const NamespaceLimit* const refusing =
      space.load().refusals_per_second() > 0 ? limit_with_field(space.load().last_refusal()) : nullptr;
  const Subject subject{.kind = "namespace", .name = name};
  const uint64_t quota = space.limits().stored_bytes();
  if (space.closed()) {
    problems.push_back(
        make_problem(subject, kNote, "namespace_closed", fmt::format("the namespace '{}' is closed", name),
                     fmt::format("Unless it has moved to another cluster: `conclave namespace set {} --open`.", name)));
  } else if (refusing != nullptr && name != "default") {
    problems.push_back(make_problem(
        subject, kWarning, "namespace_refused",
        fmt::format("the namespace '{}' is refused {:.0f} times a second, by its limit --{}", name,
                    std::ceil(space.load().refusals_per_second()), refusing->flag),
        fmt::format("Tell its team, or raise the limit: `conclave namespace set {} --{} ...`.", name, refusing->flag)));
  } else if (quota > 0 &&
             static_cast<double>(space.usage().stored_bytes()) >= kNearlyFullShare * static_cast<double>(quota)) {
    problems.push_back(make_problem(subject, kWarning, "namespace_nearly_full",
                                    fmt::format("the namespace '{}' is near its quota: {}", name,
                                                describe_size_of(space.usage().stored_bytes(), quota)),
                                    fmt::format("`conclave kv usage` shows what uses the space. To raise the quota: "
                                                "`conclave namespace set {} --quota SIZE`.",
                                                name)));
  }
}

// Within its limit, a namespace has what the operator gave it.
void check_share(const NamespaceLimit& limit, const std::vector<Space>& namespaces, Problems& problems) {
  const Space& most = *std::ranges::max_element(namespaces, {}, limit.used_by);
  const uint64_t used = limit.used_by(most);
  const uint64_t total = total_use(limit, namespaces);
  if (used < notable_amount(limit) || used <= total / 2 || limit.of(most.limits()) != 0) return;
  const std::string_view flag = limit.flag;
  const std::string_view what = flag == "quota"        ? "stored bytes"
                                : flag == "write-rate" ? "writes"
                                : flag == "read-rate"  ? "reads"
                                                       : flag;
  problems.push_back(make_problem(
      {.kind = "namespace", .name = most.name()}, kNote, "namespace_uses_most",
      fmt::format("the namespace '{}' has {:.0f}% of the cluster's {}: {}", most.name(),
                  100 * static_cast<double>(used) / static_cast<double>(total), what, limit.describe(used)),
      most.name() == "default"
          ? "Only a namespace of its own can limit a team: `conclave namespace create NAME`."
          : fmt::format("To protect the other namespaces: `conclave namespace set {} --{} ...`.", most.name(), flag)));
}

}  // namespace

uint64_t notable_amount(const NamespaceLimit& limit) {
  if (limit.unit == NamespaceLimit::Unit::kCount) return 500;
  return limit.unit == NamespaceLimit::Unit::kBytes ? uint64_t{64} << 20 : uint64_t{512} << 10;
}

uint64_t total_use(const NamespaceLimit& limit, const std::vector<Space>& namespaces) {
  uint64_t total = 0;
  for (const Space& space : namespaces) total += limit.used_by(space);
  return total;
}

Problems namespace_problems(const std::vector<Space>& namespaces) {
  Problems problems;
  for (const Space& space : namespaces) check_namespace(space, problems);
  // Only a user who may see all namespaces may see "default".
  if (namespaces.size() > 1 && namespaces.back().name() == "default") {
    for (const NamespaceLimit& limit : namespace_limits()) check_share(limit, namespaces, problems);
  }
  return problems;
}

}  // namespace conclave::diagnosis
