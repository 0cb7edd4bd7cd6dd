#include "wal/inspect.h"

#include <algorithm>

namespace conclave::wal {
namespace {

// Counts batches and gaps and forwards them to a Replay.
class CountingVisitor final : public ScanVisitor {
 public:
  CountingVisitor(Replay& replay, InspectedSegment& segment) : replay_(replay), segment_(segment) {}
  void on_batch(const BatchHead& head, BatchBody& body, BatchVerdict verdict) override {
    ++segment_.batches;
    segment_.idle_marks += head.is_idle_mark ? 1 : 0;
    segment_.records += head.records;
    segment_.damaged_batches += body.is_intact() && verdict == BatchVerdict::kIntact ? 0 : 1;
    replay_.on_batch(head, body, verdict);
  }
  void on_gap(uint32_t from_sector, uint32_t to_sector) override {
    ++segment_.gaps;
    replay_.on_gap(from_sector, to_sector);
  }

 private:
  Replay& replay_;
  InspectedSegment& segment_;
};

}  // namespace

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

namespace {

Result<LogInspection> replay_log(env::Disk& disk, Replay& replay) {
  ASSIGN_OR_RETURN(ManifestReadResult found, read_manifests(disk));
  if (!found.valid) {
    if (!found.present) return fail(ErrorCode::kNotFound, "no log here: neither copy of the manifest exists");
    return fail(ErrorCode::kUnreadable, "no copy of the manifest can be read");
  }
  LogInspection inspection;
  inspection.manifest = found.manifest;
  inspection.manifest_damage = found.damage;
  const uint32_t seed = checksum_seed(found.manifest.owner);
  SegmentImage image;
  ScanResult scanned;
  for (const ManifestSegment& manifest_entry : found.manifest.segments) {
    InspectedSegment& segment = inspection.segments.emplace_back();
    segment.manifest_entry = manifest_entry;
    const SegmentScanPlan plan{.segment_identity = {.seed = seed,
                                                    .slot = manifest_entry.slot,
                                                    .first_batch_number = manifest_entry.first_batch_number,
                                                    .end_batch_number = manifest_entry.first_batch_number +
                                                                        found.manifest.batches_per_segment()},
                               .sequence = manifest_entry.sequence,
                               .sealed = manifest_entry.sealed,
                               .end_sector = manifest_entry.end_sector};
    const auto file = disk.open(segment_path(manifest_entry.slot), {});
    if (file) {
      RETURN_IF_ERROR(image.attach(**file, found.manifest.segment_bytes));
    } else {
      segment.file_missing = true;
      image.attach_missing();
    }
    replay.begin_segment(plan, manifest_entry.uncertain_groups, manifest_entry.all_groups_uncertain);
    CountingVisitor counter(replay, segment);
    ASSIGN_OR_RETURN(scanned, scan_segment(image, plan, counter));
    if (segment.file_missing && !manifest_entry.sealed) scanned.tail = TailVerdict::kUncertainUnreadable;
    segment.end_sector = scanned.end_sector;
    segment.tail = scanned.tail;
  }
  replay.finish(scanned, false);
  RETURN_IF_ERROR(replay.status());
  inspection.findings = std::move(replay.findings());
  inspection.may_have_lost_groups = replay.may_have_lost_groups();
  for (auto& [id, replayed] : replay.groups()) {
    InspectedGroup& group = inspection.groups.emplace_back();
    group.state = replayed.state;
    group.entries = replayed.entries.size();
    if (!replayed.entries.empty()) group.first = replayed.entries.front().index;
    for (const auto& [index, hole] : replayed.holes) group.holes.push_back(hole);
  }
  return inspection;
}

}  // namespace

Result<LogInspection> inspect_log(env::Disk& disk) {
  Replay replay;
  return replay_log(disk, replay);
}

Result<LogContent> read_log(env::Disk& disk, std::span<const IntactSnapshot> snapshots) {
  Replay replay;
  LogContent content;
  ASSIGN_OR_RETURN(content.inspection, replay_log(disk, replay));
  for (auto& [id, replayed] : replay.groups()) {
    content.groups.push_back(to_recovered_state(replayed, snapshots));
  }
  return content;
}

}  // namespace conclave::wal
