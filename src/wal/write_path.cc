#include "wal/write_path.h"

#include <algorithm>
#include <cstring>
#include <limits>
#include <utility>

#include "base/mark.h"
#include "wal/sector.h"

namespace conclave::wal {
namespace {

constexpr std::string_view kProbePath = "wal/probe";

}  // namespace

std::string_view to_string(WritePath path) {
  switch (path) {
    case WritePath::kProbe:
      return "probe";
    case WritePath::kDirect:
      return "direct";
    case WritePath::kBuffered:
      return "buffered";
  }
  return "unknown";
}

Status choose_write_path(env::Disk& disk, env::Clock* clock, WritePath& path, std::string& explanation) {
  if (path == WritePath::kBuffered) {
    explanation = "buffered writes and fdatasync, as configured";
    return {};
  }
  // Probe with a separate file of zeros, which recovery cannot mistake for log data.
  constexpr uint64_t kProbeBytes = uint64_t{256} << 10;
  constexpr int kRounds = 16;
  env::AlignedBuffer zeros(kProbeBytes);
  std::memset(zeros.data(), 0, kProbeBytes);
  Status removed = disk.remove(kProbePath);
  if (!removed && removed.error().code != ErrorCode::kNotFound) return removed;
  {
    ASSIGN_OR_RETURN(const auto file, disk.open(kProbePath, {.mode = env::OpenMode::kCreate}));
    const Status written = file->write_durable(0, ByteView(zeros.data(), kProbeBytes));
    if (!written && written.error().code == ErrorCode::kNoSpace) {
      // A full disk must not prevent startup, because the log may still have spare segments.
      REACHED(wal_no_space_for_probe);
      path = WritePath::kBuffered;
      explanation = "buffered writes and fdatasync: no disk space to test direct I/O";
      return disk.remove(kProbePath);
    }
    RETURN_IF_ERROR(written);
  }
  const auto measure = [&](env::File& file) -> Result<int64_t> {
    int64_t best = std::numeric_limits<int64_t>::max();
    for (int round = 0; round < kRounds; ++round) {
      const Instant before = clock->now();
      RETURN_IF_ERROR(
          file.write_durable(static_cast<uint64_t>(round) * kBlockBytes, ByteView(zeros.data(), kBlockBytes)));
      best = std::min(best, static_cast<int64_t>((clock->now() - before).count()));
    }
    return best;
  };
  auto direct = disk.open(kProbePath, {.mode = env::OpenMode::kWrite, .direct = true});
  if (!direct) {
    if (direct.error().code != ErrorCode::kInvalidArgument) return std::unexpected(std::move(direct).error());
    path = WritePath::kBuffered;
    explanation = "buffered writes and fdatasync: the file system does not support direct I/O";
  } else if (path == WritePath::kDirect) {
    explanation = "direct writes, as configured";
  } else if (clock == nullptr) {
    path = WritePath::kDirect;
    explanation = "direct writes: supported by the file system";
  } else {
    ASSIGN_OR_RETURN(const auto buffered, disk.open(kProbePath, {.mode = env::OpenMode::kWrite}));
    ASSIGN_OR_RETURN(const int64_t buffered_time, measure(*buffered));
    ASSIGN_OR_RETURN(const int64_t direct_time, measure(**direct));
    path = direct_time <= buffered_time ? WritePath::kDirect : WritePath::kBuffered;
    explanation = fmt::format("{} writes: the fastest of {} 4 KiB writes took {} us direct and {} us with fdatasync",
                              to_string(path), kRounds, direct_time / 1000, buffered_time / 1000);
  }
  return disk.remove(kProbePath);
}

}  // namespace conclave::wal
