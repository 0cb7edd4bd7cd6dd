#include "cli/operate/zone_rules.h"

#include <fstream>
#include <map>
#include <set>
#include <sstream>
#include <utility>

#include <fmt/format.h>

#include "calendar/time_zone.h"
#include "cli/coordinate/schedule_report.h"
#include "cli/history/local_zone.h"

namespace conclave::cli {
namespace {

constexpr uint32_t kComparedRuns = 100;
// Each costs a call. Of further expressions, only the next run is compared.
constexpr size_t kExpressionsPerZoneMax = 4;

// The file begins like "# version 2026f". Editions sort as text.
std::string edition_of_machine() {
  std::ifstream file(machine_zones_folder() / "tzdata.zi");
  std::string mark;
  std::string word;
  std::string edition;
  file >> mark >> word >> edition;
  return word == "version" && edition.starts_with('2') ? edition : "";
}

std::optional<calendar::TimeZone> zone_of_machine(const std::string& name) {
  // The name comes from a server, and must not lead to any other file.
  if (name.starts_with('/') || name.contains('.')) return std::nullopt;
  std::ostringstream bytes;
  bytes << std::ifstream(machine_zones_folder() / name, std::ios::binary).rdbuf();
  return calendar::TimeZone::from_file(bytes.str());
}

// A zone can get another abbreviation and keep its times.
std::string_view without_abbreviation(std::string_view time) {
  return time.substr(0, time.rfind(' '));
}

// The servers say what the clocks show at each run, so this program's own rules play no part.
class ZoneComparison {
 public:
  ZoneComparison(Endpoints& cluster, std::string edition) : cluster_(cluster), edition_(std::move(edition)) {}

  void add(v1::ScheduleDescription schedule) {
    const v1::ScheduleSettings settings = schedule.settings();
    if (settings.time_zone() == calendar::kUtc || schedule.next().empty() ||
        settings.expression().starts_with("@every"))
      return;
    const auto [at, is_new] = zones_.try_emplace(settings.time_zone());
    Zone& zone = at->second;
    if (is_new) zone.rules = zone_of_machine(settings.time_zone());
    if (!zone.rules || zone.is_reported) return;
    const calendar::TimeZone rules = *zone.rules;
    if (zone.expressions.size() < kExpressionsPerZoneMax && zone.expressions.insert(settings.expression()).second) {
      v1::DescribeSchedule request;
      request.set_name(schedule.name());
      request.set_next_runs(kComparedRuns);
      const auto longer = cluster_.read(rpc::schedules::kDescribe, request);
      if (longer && longer->settings().time_zone() == settings.time_zone()) schedule = *longer;
    }
    for (const v1::ScheduleTime& run : schedule.next()) {
      const std::string here = rules.describe(run.time_ms() / 1000);
      if (without_abbreviation(here) == without_abbreviation(run.local())) continue;
      zone.is_reported = true;
      problems_.push_back(diagnosis::make_problem(
          {.kind = "schedule", .name = schedule.name()}, diagnosis::kWarning, "time_zone_rules_outdated",
          fmt::format(
              "this machine has newer rules for {} ({}), by which the schedule '{}' will run on {} instead of {}",
              settings.time_zone(), edition_, schedule.name(), here, without_abbreviation(run.local())),
          "Upgrade the servers to a build with those rules. `conclave version` shows the edition of a build."));
      return;
    }
  }
  [[nodiscard]] const diagnosis::Problems& problems() const { return problems_; }

 private:
  struct Zone {
    std::optional<calendar::TimeZone> rules;
    std::set<std::string> expressions;
    bool is_reported = false;
  };

  Endpoints& cluster_;
  std::string edition_;
  std::map<std::string, Zone> zones_;
  diagnosis::Problems problems_;
};

}  // namespace

Outcome<diagnosis::Problems> outdated_zone_problems(Endpoints& cluster, const v1::StatusResponse& view) {
  const std::string edition = edition_of_machine();
  // A server that names no edition may have any, so it cannot be called outdated.
  std::set<std::string> of_servers;
  for (const v1::ServerStatus& server : view.servers()) of_servers.insert(server.condition().time_zone_rules());
  of_servers.erase("");
  if (of_servers.empty() || *of_servers.begin() >= edition || *of_servers.rbegin() > edition)
    return diagnosis::Problems();
  ZoneComparison comparison(cluster, edition);
  v1::ListSchedules request;
  for (bool has_more = true; has_more;) {
    ASSIGN_OR_RETURN(const auto page, cluster.read(rpc::schedules::kList, request));
    for (const v1::ScheduleDescription& schedule : page.schedules()) comparison.add(schedule);
    request.set_after(page.last());
    has_more = page.more();
  }
  return comparison.problems();
}

}  // namespace conclave::cli
