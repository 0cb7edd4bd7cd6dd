#include "wal/write_path.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <utility>

#include "base/mark.h"
#include "wal/sector.h"

namespace conclave::wal {
namespace {

constexpr std::string_view kProbePath = "wal/probe";
constexpr uint64_t kProbeBytes = uint64_t{256} << 10;
constexpr size_t kRounds = 16;

struct WriteTimes {
  Duration direct;
  Duration buffered;
};

// Returns the medians. The two paths take turns, so that other work on the disk slows both alike. Each has its own half
// of the file, because a direct write evicts the cached pages that it covers.
Result<WriteTimes> time_writes(env::Clock& clock, env::File& direct, env::File& buffered, ByteView block) {
  std::array<Duration, kRounds> direct_times{};
  std::array<Duration, kRounds> buffered_times{};
  for (size_t round = 0; round < kRounds; ++round) {
    const Instant before = clock.now();
    RETURN_IF_ERROR(direct.write_durable(round * block.size(), block));
    const Instant between = clock.now();
    RETURN_IF_ERROR(buffered.write_durable(kProbeBytes / 2 + round * block.size(), block));
    direct_times[round] = between - before;
    buffered_times[round] = clock.now() - between;
  }
  std::ranges::sort(direct_times);
  std::ranges::sort(buffered_times);
  return WriteTimes{.direct = direct_times[kRounds / 2], .buffered = buffered_times[kRounds / 2]};
}

Status remove_probe_if_present(env::Disk& disk) {
  const Status removed = disk.remove(kProbePath);
  return !removed && removed.error().code == ErrorCode::kNotFound ? Status() : removed;
}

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
  env::AlignedBuffer zeros(kProbeBytes);
  std::memset(zeros.data(), 0, kProbeBytes);
  RETURN_IF_ERROR(remove_probe_if_present(disk));
  {
    const auto file = disk.open(kProbePath, {.mode = env::OpenMode::kCreate});
    const Status written =
        file ? (*file)->write_durable(0, ByteView(zeros.data(), kProbeBytes)) : std::unexpected(file.error());
    if (!written && written.error().code == ErrorCode::kNoSpace) {
      // A full disk must not prevent startup, because the log may still have spare segments.
      REACHED(wal_no_space_for_probe);
      path = WritePath::kBuffered;
      explanation = "buffered writes and fdatasync: no disk space to test direct I/O";
      return remove_probe_if_present(disk);
    }
    RETURN_IF_ERROR(written);
  }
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
    ASSIGN_OR_RETURN(const WriteTimes times, time_writes(*clock, **direct, *buffered, {zeros.data(), kBlockBytes}));
    // Under load, direct writes need less CPU and stall less, which a few writes on an idle disk cannot show.
    path = times.direct <= times.buffered * 3 / 2 ? WritePath::kDirect : WritePath::kBuffered;
    explanation = fmt::format("{} writes: the median of {} 4 KiB writes took {} us direct and {} us with fdatasync",
                              to_string(path), kRounds, times.direct.count() / 1000, times.buffered.count() / 1000);
  }
  return disk.remove(kProbePath);
}

}  // namespace conclave::wal
