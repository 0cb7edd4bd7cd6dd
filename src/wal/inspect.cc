#include "wal/inspect.h"

#include <algorithm>

namespace conclave::wal {

std::string_view to_string(TailVerdict verdict) {
  switch (verdict) {
    case TailVerdict::kClean:
      return "clean";
    case TailVerdict::kTorn:
      return "torn";
    case TailVerdict::kUncertain:
      return "uncertain";
    case TailVerdict::kUncertainUnreadable:
      return "unreadable";
  }
  return "unknown";
}

bool LogInspection::damaged() const {
  const auto is_damaged = [](const InspectedSegment& segment) {
    return segment.file_missing || segment.damaged_batches > 0 || segment.gaps > 0 ||
           segment.tail == TailVerdict::kUncertain || segment.tail == TailVerdict::kUncertainUnreadable;
  };
  const auto is_uncertain = [](const InspectedGroup& group) {
    return !group.holes.empty() || group.state.certainty != StateCertainty::kCertain;
  };
  return !manifest_damage.empty() || may_have_lost_groups || std::ranges::any_of(segments, is_damaged) ||
         std::ranges::any_of(groups, is_uncertain);
}

Result<LogContent> read_log(env::Disk& disk, std::span<const IntactSnapshot> snapshots) {
  ASSIGN_OR_RETURN(ManifestReadResult found, read_manifests(disk));
  if (!found.valid) {
    if (!found.present) return fail(ErrorCode::kNotFound, "no log here: neither copy of the manifest exists");
    return fail(ErrorCode::kUnreadable, "no copy of the manifest can be read");
  }
  LogContent content;
  LogInspection& inspection = content.inspection;
  inspection.manifest = found.manifest;
  inspection.manifest_damage = found.damage;
  Replay replay;
  ASSIGN_OR_RETURN(LogReading reading, read_segments(disk, found.manifest, replay, content.recovery));
  content.access = std::move(reading.access);
  inspection.segments = std::move(reading.segments);
  inspection.findings = content.recovery.findings;
  inspection.may_have_lost_groups = content.recovery.may_have_lost_groups;
  for (auto& [id, replayed] : replay.groups()) {
    InspectedGroup& group = inspection.groups.emplace_back();
    group.state = replayed.state;
    group.entries = replayed.entries.size();
    if (!replayed.entries.empty()) group.first = replayed.entries.front().index;
    for (const auto& [index, hole] : replayed.holes) group.holes.push_back(hole);
  }
  recover_groups(replay, snapshots, content.recovery);
  return content;
}

Result<LogInspection> inspect_log(env::Disk& disk) {
  ASSIGN_OR_RETURN(LogContent content, read_log(disk, {}));
  return std::move(content.inspection);
}

}  // namespace conclave::wal
