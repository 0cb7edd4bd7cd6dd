// Prints the committed entries that the log of a data directory still has. The server may be running.
// With --all, it also prints those that the log does not show as committed.
//
// Each line has the index, the term, the command's kind, the lease of its header, and its body in hexadecimal. The kind
// is zero if the entry is not a command, or if the format says that it has no effect.
#include <cstdio>
#include <span>
#include <string>
#include <string_view>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "env/posix/disk.h"
#include "keyspace/commands/command.h"
#include "wal/manifest.h"
#include "wal/replay.h"

namespace conclave {
namespace {

Status print_entry(const Entry& entry) {
  if (entry.type == EntryType::kHole) return fail(ErrorCode::kUnreadable, "entry {} is damaged", entry.index);
  keyspace::Command command;
  const bool is_command = entry.type == EntryType::kCommand;
  if (is_command && !keyspace::decode_command(entry.payload.view(), command))
    return fail(ErrorCode::kMalformed, "entry {} has an unknown command", entry.index);
  const bool has_effect = is_command && (command.header.term == Term() || command.header.term == entry.term);
  fmt::print("{} {} {} {} x{:02x}\n", entry.index, entry.term, has_effect ? static_cast<int>(command.header.kind) : 0,
             command.header.lease, fmt::join(std::as_bytes(std::span(command.body)), ""));
  return {};
}

Status replay_segment(env::Disk& disk, const wal::Manifest& manifest, const wal::ManifestSegment& segment,
                      wal::Replay& replay) {
  ASSIGN_OR_RETURN(const auto file, disk.open(wal::segment_path(segment.slot), {}));
  wal::SegmentImage image;
  RETURN_IF_ERROR(image.attach(*file, manifest.segment_bytes));
  const wal::SegmentScanPlan plan{
      .segment_identity = {.seed = wal::checksum_seed(manifest.owner),
                           .slot = segment.slot,
                           .first_batch_number = segment.first_batch_number,
                           .end_batch_number = segment.first_batch_number + manifest.batches_per_segment()},
      .sequence = segment.sequence,
      .sealed = segment.sealed,
      .end_sector = segment.end_sector};
  replay.begin_segment(plan, {}, false);
  RETURN_IF_ERROR(wal::scan_segment(image, plan, replay));
  return replay.status();
}

// Unlike wal::read_log(), this does not finish the replay, which would drop the entries that a snapshot has released.
Status print_log(const std::string& directory, bool prints_all) {
  ASSIGN_OR_RETURN(const auto disk, env::PosixDisk::open_directory(directory));
  ASSIGN_OR_RETURN(const wal::ManifestReadResult found, wal::read_manifests(*disk));
  if (!found.valid) return fail(ErrorCode::kNotFound, "there is no log");
  wal::Replay replay;
  for (const wal::ManifestSegment& segment : found.manifest.segments)
    RETURN_IF_ERROR(replay_segment(*disk, found.manifest, segment, replay));
  for (const auto& [id, group] : replay.groups()) {
    for (const Entry& entry : group.entries) {
      if (prints_all || entry.index <= group.state.commit) RETURN_IF_ERROR(print_entry(entry));
    }
  }
  return {};
}

}  // namespace
}  // namespace conclave

int main(int count, char** arguments) {
  const bool prints_all = count == 3 && std::string_view(arguments[2]) == "--all";
  if (count != 2 && !prints_all) {
    fmt::print(stderr, "usage: committed_commands DATA [--all]\n");
    return 2;
  }
  const conclave::Status printed = conclave::print_log(arguments[1], prints_all);
  if (!printed) fmt::print(stderr, "{}: {}\n", arguments[1], printed.error().message);
  return printed ? 0 : 1;
}
