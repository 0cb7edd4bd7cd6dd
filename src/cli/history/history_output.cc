#include "cli/history/history_output.h"

#include <algorithm>
#include <functional>
#include <map>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "cli/history/typed_times.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "text/quoting.h"
#include "text/short_duration.h"

namespace conclave::cli {
namespace {

using v1::TimelineRecord;

bool is_exact(const v1::TimelineTime& time) {
  return time.earliest_ms() == time.latest_ms();
}

std::string describe_time(const v1::TimelineTime& time, int64_t now_ms) {
  const std::string latest = format_local_time(time.latest_ms(), now_ms);
  if (time.earliest_ms() == 0) return "before " + latest;
  const std::string earliest = format_local_time(time.earliest_ms(), now_ms);
  return earliest == latest ? latest : earliest + ".." + latest;
}

std::string describe_span(int64_t ms) {
  return ms < 60'000 ? fmt::format("{:.1f} s", static_cast<double>(ms) / 1000) : format_short_duration(ms);
}

std::string describe_wait(const TimelineRecord& record) {
  return record.has_waited_ms() ? describe_span(record.waited_ms()) : "";
}

std::string describe_run_time(const TimelineRecord& record) {
  if (!record.has_began() || !record.has_ended() || !is_exact(record.began()) || !is_exact(record.ended())) return "";
  return describe_span(std::max<int64_t>(0, record.ended().latest_ms() - record.began().latest_ms()));
}

std::string describe_owner(const TimelineRecord& record) {
  // A consumer without a name is called after its session.
  const std::string session = fmt::format("{:x}", static_cast<uint64_t>(record.session()));
  std::string text = record.description();
  if (!record.worker().empty() && record.worker() != session) {
    text = text.empty() ? record.worker() : fmt::format("{} on {}", record.worker(), text);
  }
  if (text.empty() && record.has_began()) text = "lease " + session;
  if (!record.user().empty()) text += " as " + record.user();
  if (!record.note().empty()) text += fmt::format(" ({})", record.note());
  return text;
}

std::string describe_end(const TimelineRecord& record) {
  static const std::map<std::string, std::string> kWords = {{"expired", "session expired"},
                                                            {"closed", "session closed"},
                                                            {"killed", "session killed"},
                                                            {"handed_over", "handed over"},
                                                            {"unknown", "unknown, in a gap"}};
  if (!record.has_ended()) return record.kind() == "task" ? "still running" : "still held";
  std::string text = kWords.contains(record.cause()) ? kWords.at(record.cause()) : record.cause();
  if (record.kind() == "leader") text = fmt::format("leads term {}", record.token());
  const bool is_deleted = record.cause() == "deleted";
  if (record.kind() == "server") return is_deleted ? "removed" : record.detail();
  if (record.kind() == "alarm") return is_deleted ? "cleared" : "raised";
  if (!record.by().empty()) text += " by " + record.by();
  if (!record.detail().empty()) text += ": " + record.detail();
  return text;
}

std::string describe_name(const TimelineRecord& record) {
  return fmt::format("{} {}", record.kind(), record.name().empty() ? "(unknown)" : record.name());
}

const v1::TimelineTime& start_of(const TimelineRecord& record) {
  return record.has_began() ? record.began() : record.ended();
}

struct Column {
  std::string title;
  std::function<std::string(const TimelineRecord&)> cell;
};

// Leaves out the columns that would be empty.
std::string table_of(const std::vector<TimelineRecord>& records, std::vector<Column> columns) {
  std::erase_if(columns, [&](const Column& column) {
    return std::ranges::all_of(records, [&](const TimelineRecord& record) { return column.cell(record).empty(); });
  });
  std::vector<std::string> titles;
  titles.reserve(columns.size());
  for (const Column& column : columns) titles.push_back(column.title);
  Table table(std::move(titles));
  for (const TimelineRecord& record : records) {
    std::vector<std::string> cells;
    cells.reserve(columns.size());
    for (const Column& column : columns) cells.push_back(column.cell(record));
    table.add(std::move(cells));
  }
  return table.text();
}

void set_time(Json& json, const std::string& name, const v1::TimelineTime& time) {
  json.set({name, format_utc_time(time.latest_ms())});
  if (is_exact(time)) return;
  json.set({name + "_earliest", time.earliest_ms() == 0 ? Json() : Json(format_utc_time(time.earliest_ms()))});
}

}  // namespace

std::string time_with_zone(int64_t ms, int64_t now_ms) {
  const std::string time = format_local_time(ms, now_ms);
  return time.ends_with(local_zone_at(ms)) ? time : time + " " + local_zone_at(ms);
}

std::string history_table(std::vector<TimelineRecord> records, const std::string& name, int64_t now_ms) {
  const bool is_one_name =
      std::ranges::all_of(records, [&](const TimelineRecord& each) { return each.name() == name; });
  const bool is_one_task =
      is_one_name && std::ranges::all_of(records, [](const TimelineRecord& each) { return each.kind() == "task"; });
  std::ranges::stable_sort(records, {}, [&](const TimelineRecord& record) {
    // The tokens of a task's records are revisions, which order them better than the clocks of several servers.
    if (is_one_task) return std::pair(record.token(), static_cast<int64_t>(record.has_began() ? 0 : record.index()));
    return std::pair(start_of(record).latest_ms(), static_cast<int64_t>(record.index()));
  });
  const bool has_grants = std::ranges::any_of(records, &TimelineRecord::has_began);
  const auto from = [now_ms](const TimelineRecord& record) { return describe_time(start_of(record), now_ms); };
  const std::string zone = local_zone_at(now_ms);
  if (is_one_task) {
    const auto what = [](const TimelineRecord& record) {
      return record.has_began() ? fmt::format("attempt {}", record.attempt()) : describe_end(record);
    };
    const auto ended = [](const TimelineRecord& record) { return record.has_began() ? describe_end(record) : ""; };
    return table_of(records, {{fmt::format("TIME ({})", zone), from},
                              {"WHAT", what},
                              {"WHO", describe_owner},
                              {"WAITED", describe_wait},
                              {"RAN", describe_run_time},
                              {"ENDED", ended}});
  }
  const auto to = [now_ms](const TimelineRecord& record) {
    return record.has_began() && record.has_ended() ? describe_time(record.ended(), now_ms) : "";
  };
  const auto token = [](const TimelineRecord& record) {
    return record.has_began() ? std::to_string(record.token()) : "";
  };
  return table_of(records,
                  {{fmt::format("{} ({})", has_grants ? "FROM" : "TIME", zone), from},
                   {"TO", to},
                   {"NAME", [=](const TimelineRecord& each) { return is_one_name ? "" : describe_name(each); }},
                   {"TOKEN", token},
                   {"HOLDER", describe_owner},
                   {"TASK", [](const TimelineRecord& each) { return each.task(); }},
                   {"WAITED", describe_wait},
                   {has_grants ? "ENDED" : "WHAT", describe_end}});
}

std::string history_line(const TimelineRecord& record, int64_t now_ms) {
  const v1::TimelineTime& time = record.has_ended() ? record.ended() : record.began();
  std::vector<std::string> parts = {is_exact(time) ? time_with_zone(time.latest_ms(), now_ms)
                                                   : describe_time(time, now_ms) + " " + local_zone_at(now_ms),
                                    describe_name(record)};
  if (record.has_began()) {
    parts.push_back(record.kind() == "task" ? fmt::format("attempt {}", record.attempt())
                                            : fmt::format("token {}", record.token()));
  }
  parts.insert(parts.end(), {record.task(), describe_owner(record), describe_run_time(record),
                             record.has_ended() ? describe_end(record) : "began"});
  std::erase(parts, "");
  return escape_controls(fmt::format("{}", fmt::join(parts, "  ")));
}

std::string describe_gap(const v1::TimelineGap& gap, int64_t now_ms) {
  static const std::map<std::string, std::string> kReasons = {
      {"not_recorded", "no server that answered recorded that time"},
      {"age", "they were older than --timeline-age"},
      {"size", "they did not fit into --timeline-mib"},
      {"disk", "a disk was full or slow"},
      {"flood", "their namespace made too many at once"},
      {"damage", "a file is damaged"},
      {"behind", "the server could not confirm with a leader that it is up to date"},
      {"off", "this server runs with --timeline-mib 0"}};
  const std::string what = gap.only().empty()        ? "records"
                           : gap.only() == "tasks"   ? "records of tasks"
                           : gap.only() == "cluster" ? "events of the cluster"
                                                     : "records other than those of tasks";
  const std::string to = time_with_zone(gap.to_ms(), now_ms);
  const std::string span =
      gap.from_ms() == 0 ? "before " + to : fmt::format("from {} to {}", format_local_time(gap.from_ms(), now_ms), to);
  return fmt::format("gap: {} may be missing {}: {}", what, span,
                     kReasons.contains(gap.why()) ? kReasons.at(gap.why()) : escape_controls(gap.why()));
}

Json history_json(const TimelineRecord& record) {
  Json json = Json::object({{"kind", record.kind()}, {"name", record.name()}});
  if (record.token() != 0) json.set({"token", json_number(record.token())});
  if (record.has_began()) {
    json.set({"session", json_hex(static_cast<uint64_t>(record.session()))});
    set_time(json, "began", record.began());
  }
  if (record.has_ended()) set_time(json, "ended", record.ended());
  if (record.attempt() != 0) json.set({"attempt", record.attempt()});
  if (record.has_waited_ms()) json.set({"waited_ms", record.waited_ms()});
  const std::initializer_list<std::pair<const char*, const std::string*>> texts = {
      {"description", &record.description()},
      {"worker", &record.worker()},
      {"user", &record.user()},
      {"note", &record.note()},
      {"task", &record.task()},
      {"cause", &record.cause()},
      {"by", &record.by()},
      {"detail", &record.detail()}};
  for (const auto& [field, text] : texts) {
    if (!text->empty()) json.set({field, *text});
  }
  json.set({"index", json_number(record.index())});
  return json;
}

Json history_json(const v1::TimelineGap& gap) {
  Json json = Json::object({{"kind", "gap"},
                            {"from", gap.from_ms() == 0 ? Json() : Json(format_utc_time(gap.from_ms()))},
                            {"to", format_utc_time(gap.to_ms())},
                            {"why", gap.why()}});
  if (!gap.only().empty()) json.set({"only", gap.only()});
  return json;
}

}  // namespace conclave::cli
