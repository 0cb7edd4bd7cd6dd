#include <filesystem>
#include <memory>
#include <string>

#include <fmt/format.h>

#include "cli/framework/commands.h"
#include "cli/framework/common.h"
#include "cli/framework/exit_code.h"
#include "cli/output/json.h"
#include "env/posix/disk.h"
#include "wal/inspect.h"
#include "wal/snapshot.h"

namespace conclave::cli {
namespace {

struct Arguments {
  std::string path;
  bool json = false;
};

Failure inspect_failure(const Error& error) {
  const bool is_negative =
      error.code == ErrorCode::kNotFound || error.code == ErrorCode::kMalformed || error.code == ErrorCode::kUnreadable;
  return {is_negative ? kNegativeResult : kLocalIo, fmt::format("{} ({})", error.message, to_string(error.code)), ""};
}

std::string describe_hole(const wal::Hole& hole) {
  std::string text = fmt::format("group {} entry {}: a hole", hole.group, hole.index);
  if (hole.term.value() != 0) text += fmt::format(" of term {}", hole.term);
  if (hole.payload_checksum) text += fmt::format(", payload checksum {:08x}", *hole.payload_checksum);
  return text;
}

void print_table(const wal::LogInspection& log) {
  fmt::print("log of cluster {} server {}, generation {}, segments of {} KiB\n", log.manifest.owner.cluster,
             log.manifest.owner.node, log.manifest.generation, log.manifest.segment_bytes >> 10);
  fmt::print("\n{:>8} {:>9} {:>10} {:>8} {:>9} {:>7} {:>8} {:>5}  {}\n", "SEGMENT", "FILE", "KIB USED", "BATCHES",
             "RECORDS", "MARKS", "DAMAGED", "GAPS", "END");
  for (const wal::InspectedSegment& segment : log.segments) {
    fmt::print("{:>8} {:>9} {:>10} {:>8} {:>9} {:>7} {:>8} {:>5}  {}\n", segment.manifest_entry.sequence,
               segment.file_missing ? std::string("missing") : fmt::format("{:08}", segment.manifest_entry.slot),
               segment.end_sector * kSectorBytes >> 10, segment.batches, segment.records, segment.idle_marks,
               segment.damaged_batches, segment.gaps,
               segment.manifest_entry.sealed ? "sealed" : to_string(segment.tail));
  }
  fmt::print("\n{:>8} {:>10} {:>10} {:>8} {:>8} {:>8} {:>10} {:>8} {:>7}  {}\n", "GROUP", "FIRST", "LAST", "TERM",
             "COMMIT", "SNAPSHOT", "VOTE TERM", "VOTE", "HOLES", "CERTAINTY");
  for (const wal::InspectedGroup& group : log.groups) {
    fmt::print("{:>8} {:>10} {:>10} {:>8} {:>8} {:>8} {:>10} {:>8} {:>7}  {}\n", group.state.group, group.first,
               group.state.last.index, group.state.last.term, group.state.commit, group.state.snapshot_last.index,
               group.state.vote.term, group.state.vote.candidate, group.holes.size(), to_string(group.state.certainty));
  }
  bool headed = false;
  const auto damage = [&](const std::string& text) {
    if (!headed) fmt::print("\ndamage:\n");
    headed = true;
    fmt::print("  {}\n", text);
  };
  for (const std::string& text : log.manifest_damage) damage(text);
  for (const wal::DamageFinding& finding : log.findings) {
    damage(fmt::format("segment {} file {:08} sectors {} to {}: {}", finding.sequence, finding.slot,
                       finding.from_sector, finding.to_sector, finding.what));
  }
  for (const wal::InspectedGroup& group : log.groups) {
    for (const wal::Hole& hole : group.holes) damage(describe_hole(hole));
  }
  if (log.may_have_lost_groups) damage("groups may be missing altogether");
}

Json json_of(const wal::LogInspection& log) {
  Json segments = Json::array();
  for (const wal::InspectedSegment& segment : log.segments) {
    segments.append(Json::object({{"sequence", json_number(segment.manifest_entry.sequence)},
                                  {"slot", segment.manifest_entry.slot},
                                  {"missing", segment.file_missing},
                                  {"sealed", segment.manifest_entry.sealed},
                                  {"bytes", json_number(segment.end_sector * kSectorBytes)},
                                  {"batches", json_number(segment.batches)},
                                  {"records", json_number(segment.records)},
                                  {"idle_marks", json_number(segment.idle_marks)},
                                  {"damaged_batches", json_number(segment.damaged_batches)},
                                  {"gaps", json_number(segment.gaps)},
                                  {"end", to_string(segment.tail)}}));
  }
  Json groups = Json::array();
  for (const wal::InspectedGroup& group : log.groups) {
    Json holes = Json::array();
    for (const wal::Hole& hole : group.holes) {
      Json fields = Json::object({{"index", json_number(hole.index)}, {"term", json_number(hole.term)}});
      if (hole.payload_checksum) fields.set({"payload_checksum", *hole.payload_checksum});
      holes.append(fields);
    }
    groups.append(Json::object({{"group", json_number(group.state.group)},
                                {"first_index", json_number(group.first)},
                                {"entries", json_number(group.entries)},
                                {"last_index", json_number(group.state.last.index)},
                                {"last_term", json_number(group.state.last.term)},
                                {"commit_index", json_number(group.state.commit)},
                                {"snapshot_index", json_number(group.state.snapshot_last.index)},
                                {"vote_term", json_number(group.state.vote.term)},
                                {"vote_candidate", json_number(group.state.vote.candidate)},
                                {"incarnation", json_number(group.state.vote.incarnation)},
                                {"certainty", to_string(group.state.certainty)},
                                {"holes", holes}}));
  }
  Json damage = Json::array();
  for (const std::string& text : log.manifest_damage) damage.append(Json::object({{"what", text}}));
  for (const wal::DamageFinding& finding : log.findings) {
    damage.append(Json::object({{"sequence", json_number(finding.sequence)},
                                {"slot", finding.slot},
                                {"from_sector", finding.from_sector},
                                {"to_sector", finding.to_sector},
                                {"what", finding.what}}));
  }
  return Json::object({{"cluster", json_number(log.manifest.owner.cluster)},
                       {"node", json_number(log.manifest.owner.node)},
                       {"generation", json_number(log.manifest.generation)},
                       {"segment_bytes", json_number(log.manifest.segment_bytes)},
                       {"damaged", log.damaged()},
                       {"unknown_groups", log.may_have_lost_groups},
                       {"segments", segments},
                       {"groups", groups},
                       {"damage", damage}});
}

Outcome<> inspect_wal(const Arguments& arguments) {
  // Accept either the data directory or its log subdirectory.
  std::filesystem::path path = arguments.path;
  std::error_code ignored;
  if (!std::filesystem::exists(path / wal::kLogDirectory, ignored)) {
    const std::filesystem::path absolute = std::filesystem::absolute(path, ignored).lexically_normal();
    const bool slash = absolute.filename().empty();
    const std::filesystem::path own = slash ? absolute.parent_path() : absolute;
    if (own.filename() == wal::kLogDirectory) path = own.parent_path();
  }
  ASSIGN_OR_RETURN(auto disk, outcome_of(env::PosixDisk::open_directory(path.string()), inspect_failure));
  ASSIGN_OR_RETURN(const auto log, outcome_of(wal::inspect_log(*disk), inspect_failure));
  if (arguments.json) {
    print_json(json_of(log));
  } else {
    print_table(log);
  }
  return exit_with(log.damaged() ? kNegativeResult : kOk);
}

struct InspectedSnapshot {
  std::string file;
  std::optional<wal::SnapshotHeader> header;
  uint64_t blocks = 0;
  uint64_t content_bytes = 0;
  uint64_t file_bytes = 0;
  std::string damage;
};

InspectedSnapshot read_snapshot(env::Disk& disk, const std::string& file) {
  InspectedSnapshot found{.file = file};
  auto reader = wal::SnapshotReader::open_path(disk, file);
  if (!reader) {
    found.damage = reader.error().message;
    return found;
  }
  found.header = (*reader)->header();
  std::string content;
  for (;;) {
    const auto more = (*reader)->next(content);
    if (!more) found.damage = more.error().message;
    if (!more || !*more) break;
  }
  found.blocks = (*reader)->blocks();
  found.content_bytes = (*reader)->content_bytes();
  found.file_bytes = (*reader)->offset();
  return found;
}

void print_snapshots(const std::vector<InspectedSnapshot>& snapshots, bool json) {
  if (json) {
    Json list = Json::array();
    for (const InspectedSnapshot& snapshot : snapshots) {
      Json fields = Json::object({{"file", snapshot.file}});
      if (snapshot.header) {
        fields.set({"cluster", json_number(snapshot.header->cluster)});
        fields.set({"group", json_number(snapshot.header->group)});
        fields.set({"index", json_number(snapshot.header->metadata.last.index)});
        fields.set({"term", json_number(snapshot.header->metadata.last.term)});
        fields.set({"membership", snapshot.header->metadata.membership.describe()});
      }
      fields.set({"blocks", json_number(snapshot.blocks)});
      fields.set({"content_bytes", json_number(snapshot.content_bytes)});
      fields.set({"file_bytes", json_number(snapshot.file_bytes)});
      fields.set({"damage", snapshot.damage.empty() ? Json() : Json(snapshot.damage)});
      list.append(fields);
    }
    print_json(Json::object({{"snapshots", list}}));
    return;
  }
  fmt::print("{:>8} {:>10} {:>8} {:>8} {:>14} {:>14}  {:<12} {}\n", "GROUP", "INDEX", "TERM", "BLOCKS", "CONTENT BYTES",
             "FILE BYTES", "MEMBERS", "STATE");
  for (const InspectedSnapshot& snapshot : snapshots) {
    const std::string state = snapshot.damage.empty() ? "good" : "damaged: " + snapshot.damage;
    if (!snapshot.header) {
      fmt::print("{}: {}\n", snapshot.file, state);
      continue;
    }
    fmt::print("{:>8} {:>10} {:>8} {:>8} {:>14} {:>14}  {:<12} {}\n", snapshot.header->group,
               snapshot.header->metadata.last.index, snapshot.header->metadata.last.term, snapshot.blocks,
               snapshot.content_bytes, snapshot.file_bytes, snapshot.header->metadata.membership.describe(), state);
  }
}

Outcome<> inspect_snapshot(const Arguments& arguments) {
  std::filesystem::path path = arguments.path;
  std::error_code ignored;
  std::vector<InspectedSnapshot> snapshots;
  if (std::filesystem::is_directory(path, ignored)) {
    ASSIGN_OR_RETURN(auto disk, outcome_of(env::PosixDisk::open_directory(path.string()), inspect_failure));
    ASSIGN_OR_RETURN(const auto names, outcome_of(wal::list_snapshots(*disk), inspect_failure));
    for (const wal::SnapshotName& name : names) snapshots.push_back(read_snapshot(*disk, wal::snapshot_path(name)));
  } else {
    const std::filesystem::path parent = path.has_parent_path() ? path.parent_path() : std::filesystem::path(".");
    ASSIGN_OR_RETURN(auto disk, outcome_of(env::PosixDisk::open_directory(parent.string()), inspect_failure));
    if (!std::filesystem::exists(path, ignored)) {
      return std::unexpected(inspect_failure({ErrorCode::kNotFound, fmt::format("{}: no such file", path.string())}));
    }
    snapshots.push_back(read_snapshot(*disk, path.filename().string()));
  }
  print_snapshots(snapshots, arguments.json);
  for (const InspectedSnapshot& snapshot : snapshots) {
    if (!snapshot.damage.empty()) return exit_with(kNegativeResult);
  }
  return {};
}

}  // namespace

void add_inspect(const Command& top) {
  const Command inspect =
      top.add_subcommand("inspect", "inspect the files of a stopped server; exit code 1 if they are damaged");
  inspect.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  const auto options = [&](const Command& verb, const char* what) {
    verb.add_required("PATH", arguments->path, what);
    add_output_flag(verb, arguments->json);
  };
  const Command wal = inspect.add_subcommand("wal", "show the segments, batches, groups and damage of a log");
  options(wal, "the data directory");
  wal.on_run([arguments] { return inspect_wal(*arguments); });
  const Command snapshot = inspect.add_subcommand("snapshot", "verify snapshot files and show their contents");
  options(snapshot, "a snapshot file, or the data directory");
  snapshot.on_run([arguments] { return inspect_snapshot(*arguments); });
}

}  // namespace conclave::cli
