#include "cli/operate/schedule_warnings.h"

#include <functional>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "conclave/v1/schedule.pb.h"
#include "text/plural.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

void for_each_schedule(Endpoints& cluster, v1::ListSchedules request,
                       const std::function<void(const v1::ScheduleDescription&)>& visit) {
  while (const auto page = cluster.read(rpc::schedules::kList, request)) {
    for (const v1::ScheduleDescription& schedule : page->schedules()) visit(schedule);
    if (!page->more()) return;
    request.set_after(page->last());
  }
}

std::string some_of(std::vector<std::string> names) {
  constexpr size_t kNamedMax = 100;
  if (const size_t count = names.size(); count > kNamedMax) {
    names.resize(kNamedMax);
    names.push_back(fmt::format("and {} more", count - kNamedMax));
  }
  return fmt::format("{}", fmt::join(names, ", "));
}

}  // namespace

std::vector<std::string> describe_schedules_without_creator(Endpoints& cluster) {
  std::vector<std::string> running;
  std::vector<std::string> stopping;
  for_each_schedule(cluster, {}, [&](const v1::ScheduleDescription& schedule) {
    if (schedule.creator().empty()) (schedule.needs_creator() ? stopping : running).push_back(schedule.name());
  });
  std::vector<std::string> lines;
  if (!stopping.empty()) {
    lines.push_back(
        fmt::format("warning: these schedules stop because their queues are in other namespaces: {}. Run `conclave "
                    "schedule set --take-over NAME`",
                    some_of(stopping)));
  }
  if (!running.empty())
    lines.push_back("these schedules go on, and belong to whoever next declares or edits them: " + some_of(running));
  return lines;
}

void warn_of_stopped_schedules(Endpoints& cluster) {
  v1::ListSchedules request;
  request.set_only_troubled(true);
  std::vector<std::string> stopped;
  std::vector<std::string> suspended;
  for_each_schedule(cluster, request, [&](const v1::ScheduleDescription& schedule) {
    if (schedule.obstacle() != v1::SkippedRuns::NO_PERMISSION) return;
    (schedule.is_suspended() ? suspended : stopped).push_back(schedule.name());
  });
  // Naming such a schedule's queue again would send its value on to the user who has just lost the permission.
  if (!suspended.empty()) {
    print_progress(
        fmt::format("warning: these schedules are suspended, because the user who chose their queue may not read "
                    "them: {}. `conclave doctor` names the queues. Check who reads those before you let them run again",
                    some_of(suspended)));
  }
  if (stopped.empty()) return;
  print_progress(
      fmt::format("warning: {} cannot run, because a permission is missing. Check the queue, and run `conclave "
                  "schedule set --take-over {}`{}",
                  format_count(stopped.size(), "schedule"), quote_final_argument(stopped.front()),
                  stopped.size() > 1 ? "; `conclave doctor` names the others" : ""));
}

}  // namespace conclave::cli
