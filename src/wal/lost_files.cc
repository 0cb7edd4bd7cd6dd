// Notices that files of an open log were deleted or replaced. Writes to an open file succeed all the same, so the log
// has to look.
#include <algorithm>

#include "wal/log.h"

namespace conclave::wal {
namespace {

// Any other error may pass, and may hit all servers at once.
bool is_gone(const Result<uint64_t>& file_id) {
  return !file_id && file_id.error().code == ErrorCode::kNotFound;
}

}  // namespace

std::string Log::find_lost_file() const {
  for (const ManifestSegment& segment : manifest_.segments) {
    if (std::ranges::count(sequences_missing_at_start_, segment.sequence) > 0) continue;
    std::string path = segment_path(segment.slot);
    const Result<uint64_t> id = disk_.file_id(path);
    // Some file systems keep a file's number only while it is open.
    const bool is_replaced = !segment.sealed && id && active_file_id_ && *id != *active_file_id_;
    if (is_gone(id) || is_replaced) return path;
  }
  // One copy is enough, and the next change writes both.
  if (std::ranges::all_of(kManifestPaths, [this](std::string_view path) { return is_gone(disk_.file_id(path)); }))
    return std::string(kManifestPaths.front());
  return {};
}

void Log::check_files() {
  if (failed_) return;
  // Nor does an error prove that the file is back.
  if (!lost_file_.empty() && !disk_.file_id(lost_file_)) return;
  lost_file_ = find_lost_file();
  if (!lost_file_.empty()) return;
  std::erase_if(spare_slots_, [this](uint32_t slot) { return is_gone(disk_.file_id(segment_path(slot))); });
}

void Log::stop_for_missed_file(const std::string& error) {
  if (failed_) return;
  check_files();
  if (lost_file_.empty()) lost_file_ = error;
  failed_ = true;
  failure_message_ = error;
}

}  // namespace conclave::wal
