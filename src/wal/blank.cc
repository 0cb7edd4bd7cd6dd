#include "wal/blank.h"

#include <algorithm>

#include "wal/inspect.h"
#include "wal/manifest.h"
#include "wal/segment_image.h"

namespace conclave::wal {

Result<bool> are_segments_blank(env::Disk& disk, const std::vector<std::string>& names,
                                std::optional<uint32_t> except) {
  for (const std::string& name : names) {
    const auto slot = parse_segment_slot(name);
    if (!slot || slot == except) continue;
    ASSIGN_OR_RETURN(const auto file, disk.open(segment_path(*slot), {}));
    SegmentImage image;
    RETURN_IF_ERROR(image.attach(*file, kBlockBytes));
    for (uint32_t place = 0; place < image.sectors(); ++place) {
      const char* sector = image.sector(place);
      const bool zero = sector != nullptr && std::all_of(sector, sector + kSectorBytes, [](char c) { return c == 0; });
      if (!zero) return false;
    }
    RETURN_IF_ERROR(image.status());
  }
  return true;
}

Result<bool> is_log_blank(env::Disk& disk) {
  const auto names = disk.list(kLogDirectory);
  if (!names) {
    if (names.error().code == ErrorCode::kNotFound) return true;
    return std::unexpected(names.error());
  }
  ASSIGN_OR_RETURN(const ManifestReadResult found, read_manifests(disk));
  if (!found.valid) return are_segments_blank(disk, *names);
  // A restart reuses an empty segment, so a second segment means that something was written.
  if (found.manifest.segments.size() != 1) return false;
  ASSIGN_OR_RETURN(const bool has_only_this, are_segments_blank(disk, *names, found.manifest.segments.front().slot));
  if (!has_only_this) return false;
  ASSIGN_OR_RETURN(const LogInspection log, inspect_log(disk));
  return log.groups.empty() && !log.may_have_lost_groups;
}

}  // namespace conclave::wal
