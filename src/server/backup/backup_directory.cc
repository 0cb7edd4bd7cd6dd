#include "server/backup/backup_directory.h"

#include <algorithm>
#include <charconv>
#include <ctime>
#include <utility>

#include <fmt/format.h>

namespace conclave::server {
namespace {

constexpr const char* kBackupTimeFormat = "%Y%m%dT%H%M%SZ";
constexpr size_t kBackupTimeBytes = 16;
constexpr uint64_t kBackupReadBytes = uint64_t{1} << 20;
// Without flushes on the way, the last sync would hold up the log if both are on one device.
constexpr uint64_t kBackupFlushBytes = uint64_t{2} << 20;

std::string backup_name(std::string_view owner, int64_t unix_seconds, uint64_t number) {
  const auto time = static_cast<std::time_t>(unix_seconds);
  std::tm parts{};
  ::gmtime_r(&time, &parts);
  std::string text(kBackupTimeBytes + 1, '\0');
  text.resize(std::strftime(text.data(), text.size(), kBackupTimeFormat, &parts));
  return fmt::format("{}-{}-{}.db", text, owner, number);
}

std::optional<BackupFile> parse_backup_name(std::string_view owner, const std::string& name) {
  std::tm parts{};
  if (::strptime(name.c_str(), kBackupTimeFormat, &parts) == nullptr) return std::nullopt;
  BackupFile file{.name = name, .unix_seconds = ::timegm(&parts)};
  std::from_chars(name.data() + (name.rfind('-') + 1), name.data() + name.size(), file.number);
  if (backup_name(owner, file.unix_seconds, file.number) != name) return std::nullopt;
  return file;
}

}  // namespace

std::string backup_owner(std::string_view server, const ClusterName& cluster) {
  std::string owner;
  for (const char letter : server) {
    const bool is_plain = (letter >= 'a' && letter <= 'z') || (letter >= 'A' && letter <= 'Z') ||
                          (letter >= '0' && letter <= '9') || letter == '-' || letter == '_' || letter == '.';
    owner += is_plain ? std::string(1, letter) : fmt::format("%{:02x}", static_cast<unsigned char>(letter));
  }
  return fmt::format("{}-{:016x}-{:016x}", owner, cluster.id, cluster.generation);
}

BackupDirectory::BackupDirectory(env::Disk& disk, std::string owner, std::function<Status()> proceed)
    : disk_(disk), owner_(std::move(owner)), proceed_(std::move(proceed)) {}

Result<std::vector<BackupFile>> BackupDirectory::list() {
  ASSIGN_OR_RETURN(const std::vector<std::string> names, disk_.list(""));
  std::vector<BackupFile> files;
  for (const std::string& name : names) {
    if (auto file = parse_backup_name(owner_, name)) files.push_back(std::move(*file));
  }
  std::ranges::sort(files, std::greater(), &BackupFile::number);
  return files;
}

Result<SnapshotChecker::Checked> BackupDirectory::read_back(const std::string& name) {
  ASSIGN_OR_RETURN(const auto file, disk_.open(name, {}));
  ASSIGN_OR_RETURN(const uint64_t size, file->size());
  // The bytes must come from the device, and not from the page cache.
  file->drop_cache(0, size);
  SnapshotChecker checker(name);
  std::string piece;
  for (uint64_t offset = 0; offset < size; offset += piece.size()) {
    piece.resize(std::min(kBackupReadBytes, size - offset));
    RETURN_IF_ERROR(file->read(offset, piece));
    file->drop_cache(offset, piece.size());
    RETURN_IF_ERROR(proceed_());
    checker.add(piece);
  }
  return checker.finish();
}

Result<std::optional<BackupFile>> BackupDirectory::find_newest() {
  ASSIGN_OR_RETURN(std::vector<BackupFile> files, list());
  for (BackupFile& file : files) {
    const auto checked = read_back(file.name);
    RETURN_IF_ERROR(proceed_());
    if (!checked) continue;
    file.revision = checked->revision;
    return std::move(file);
  }
  return std::nullopt;
}

Status BackupDirectory::begin() {
  discard();
  ASSIGN_OR_RETURN(part_, disk_.open(part_name(), {.mode = env::OpenMode::kCreate}));
  hash_ = {};
  written_bytes_ = flushed_bytes_ = 0;
  return {};
}

Status BackupDirectory::write(ByteView bytes) {
  RETURN_IF_ERROR(part_->write(written_bytes_, bytes));
  written_bytes_ += bytes.size();
  const uint64_t unflushed = written_bytes_ - flushed_bytes_;
  if (unflushed < kBackupFlushBytes) return {};
  RETURN_IF_ERROR(part_->write_back(flushed_bytes_, unflushed));
  part_->drop_cache(std::exchange(flushed_bytes_, written_bytes_), unflushed);
  return {};
}

Status BackupDirectory::append(ByteView content) {
  hash_.add(content);
  return write(content);
}

Result<BackupFile> BackupDirectory::finish(int64_t unix_seconds) {
  const std::string padding(api::snapshot_padding_bytes(written_bytes_), '\0');
  hash_.add(padding);
  const std::string hash = hash_.finish();
  RETURN_IF_ERROR(write(padding + hash));
  RETURN_IF_ERROR(part_->sync());
  part_.reset();
  ASSIGN_OR_RETURN(const SnapshotChecker::Checked checked, read_back(part_name()));
  if (checked.hash != hash) return fail(ErrorCode::kMalformed, "{} is not what was written to it", part_name());

  ASSIGN_OR_RETURN(const std::vector<BackupFile> earlier, list());
  // Following the clock keeps the order when the directory was replaced, and the older files are copied back later.
  const uint64_t number = std::max(earlier.empty() ? 1 : earlier.front().number + 1,
                                   static_cast<uint64_t>(std::max<int64_t>(unix_seconds, 0)));
  BackupFile file{.name = backup_name(owner_, unix_seconds, number),
                  .number = number,
                  .unix_seconds = unix_seconds,
                  .revision = checked.revision};
  RETURN_IF_ERROR(disk_.rename(part_name(), file.name));
  RETURN_IF_ERROR(disk_.sync_directory(""));
  return file;
}

void BackupDirectory::discard() {
  part_.reset();
  // If the file stays, the next begin() fails and says why.
  [[maybe_unused]] const Status removed = disk_.remove(part_name());
}

Status BackupDirectory::make_room(uint64_t keep) {
  ASSIGN_OR_RETURN(const std::vector<BackupFile> files, list());
  if (files.size() <= keep) return {};
  ASSIGN_OR_RETURN(const std::optional<BackupFile> good, find_newest());
  return good ? prune(keep, *good) : Status();
}

Status BackupDirectory::prune(uint64_t keep, const BackupFile& good) {
  ASSIGN_OR_RETURN(std::vector<BackupFile> files, list());
  Status all;
  for (; files.size() > keep; files.pop_back()) {
    if (files.back().name == good.name) continue;
    // Another program may have moved the file away. One that cannot be deleted must not shield the others.
    const Status removed = disk_.remove(files.back().name);
    if (!removed && removed.error().code != ErrorCode::kNotFound) all = removed;
  }
  return all;
}

}  // namespace conclave::server
