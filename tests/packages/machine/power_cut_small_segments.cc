// Shrinks the segments of a stopped server's log, which must be nearly empty. A log keeps the size that its manifest
// has, so even an emulated machine then fills a segment every few seconds.
#include <cstdint>
#include <cstdio>
#include <string>
#include <vector>

#include <fmt/format.h>

#include "env/posix/disk.h"
#include "wal/manifest.h"

namespace conclave::wal {
namespace {

constexpr uint64_t kSmallSegmentBytes = uint64_t{2} << 20;

Status shrink_segments(const std::string& directory) {
  ASSIGN_OR_RETURN(const auto disk, env::PosixDisk::open_directory(directory));
  ASSIGN_OR_RETURN(ManifestReadResult found, read_manifests(*disk));
  if (!found.valid) return fail(ErrorCode::kNotFound, "there is no log");
  ASSIGN_OR_RETURN(const std::vector<std::string> names, disk->list(kLogDirectory));
  for (const std::string& name : names) {
    if (!name.starts_with("segment-")) continue;
    ASSIGN_OR_RETURN(const auto file,
                     disk->open(fmt::format("{}/{}", kLogDirectory, name), {.mode = env::OpenMode::kWrite}));
    RETURN_IF_ERROR(file->resize(kSmallSegmentBytes));
  }
  found.manifest.segment_bytes = kSmallSegmentBytes;
  return write_manifests(*disk, found.manifest);
}

}  // namespace
}  // namespace conclave::wal

int main(int count, char** arguments) {
  if (count != 2) {
    fmt::print(stderr, "usage: power_cut_small_segments DATA\n");
    return 2;
  }
  const conclave::Status shrunk = conclave::wal::shrink_segments(arguments[1]);
  if (!shrunk) fmt::print(stderr, "{}: {}\n", arguments[1], shrunk.error().message);
  return shrunk ? 0 : 1;
}
