#include "server/backup/backup_thread.h"

#include <pthread.h>

#include <filesystem>
#include <system_error>
#include <thread>
#include <utility>

#include "env/posix/disk.h"
#include "server/background_thread.h"
#include "server/backup/backup_place.h"
#include "server/data/sync_parents.h"

namespace conclave::server {
namespace {

constexpr size_t kBackupPiecesQueuedMax = 8;

}  // namespace

std::shared_ptr<BackupThread> BackupThread::start(Work work) {
  auto thread = std::make_shared<BackupThread>(std::move(work));
  try {
    std::thread([thread] { thread->run(); }).detach();
  } catch (const std::system_error& error) {
    thread->outcome_ = Outcome{.error = fmt::format("cannot start a thread: {}", error.what())};
  }
  return thread;
}

// ---- On the loop's thread ----

bool BackupThread::has_room() {
  const std::lock_guard lock(mutex_);
  return queue_.size() < kBackupPiecesQueuedMax;
}

void BackupThread::add(std::string content, bool is_last) {
  const std::lock_guard lock(mutex_);
  if (!content.empty()) queue_.push_back(std::move(content));
  has_all_content_ = is_last;
  changed_.notify_all();
}

void BackupThread::cancel() {
  const std::lock_guard lock(mutex_);
  is_cancelled_ = true;
  queue_.clear();
  changed_.notify_all();
}

uint64_t BackupThread::progress() {
  const std::lock_guard lock(mutex_);
  return progress_;
}

std::optional<BackupThread::Outcome> BackupThread::outcome(Duration timeout) {
  std::unique_lock lock(mutex_);
  if (timeout > Duration::zero()) changed_.wait_for(lock, timeout, [this] { return outcome_.has_value(); });
  return outcome_;
}

// ---- On its own thread ----

void BackupThread::run() noexcept {
  (void)::pthread_setname_np(::pthread_self(), "backup");
  lower_own_priority();
  Outcome outcome;
  if (const Status done = work_in_directory(outcome.newest); !done) outcome.error = done.error().message;
  for (const std::string& other : {work_.data_directory, work_.data_directory + "/..", std::string("/")}) {
    if (share_file_system(work_.directory, other)) outcome.has_own_disk = false;
  }
  const std::lock_guard lock(mutex_);
  outcome_ = std::move(outcome);
  changed_.notify_all();
}

Status BackupThread::work_in_directory(std::optional<BackupFile>& newest) {
  RETURN_IF_ERROR(check_backup_disk_is_mounted(work_.directory, work_.data_directory));
  // The directory is opened anew each time, because a disk may have been mounted there meanwhile.
  std::error_code error;
  if (std::filesystem::create_directories(work_.directory, error))
    std::filesystem::permissions(work_.directory, std::filesystem::perms::owner_all, error);
  if (error) return fail(ErrorCode::kIo, "cannot make the directory {}: {}", work_.directory, error.message());
  ASSIGN_OR_RETURN(const auto disk, env::PosixDisk::open_directory(work_.directory));
  RETURN_IF_ERROR(proceed());
  BackupDirectory directory(*disk, work_.owner, [this] { return proceed(); });
  if (!work_.writes) {
    directory.discard();
    ASSIGN_OR_RETURN(newest, directory.find_newest());
    return {};
  }
  sync_parents(work_.directory);
  // If this fails, the backup may still fit, and the pruning after it reports the error.
  [[maybe_unused]] const Status made_room = directory.make_room(work_.keep);
  Result<BackupFile> written = write_backup(*disk, directory);
  if (!written) directory.discard();
  ASSIGN_OR_RETURN(const BackupFile good, std::move(written));
  newest = good;
  return directory.prune(work_.keep, good);
}

Result<BackupFile> BackupThread::write_backup(env::Disk& disk, BackupDirectory& directory) {
  const bool is_beside_data = share_file_system(work_.directory, work_.data_directory);
  RETURN_IF_ERROR(directory.begin());
  for (std::string content = wait_for_content(); !content.empty(); content = wait_for_content()) {
    if (is_beside_data && disk.free_bytes().value_or(UINT64_MAX) < work_.reserved_bytes + content.size()) {
      return fail(ErrorCode::kNoSpace, "the data directory is on the same disk, and needs the last {} MiB of it",
                  work_.reserved_bytes >> 20);
    }
    RETURN_IF_ERROR(directory.append(content));
    RETURN_IF_ERROR(proceed());
  }
  RETURN_IF_ERROR(proceed());
  return directory.finish(work_.unix_seconds);
}

Status BackupThread::proceed() {
  const std::lock_guard lock(mutex_);
  ++progress_;
  if (is_cancelled_) return fail(ErrorCode::kIo, "the backup was given up");
  return {};
}

std::string BackupThread::wait_for_content() {
  std::unique_lock lock(mutex_);
  changed_.wait(lock, [this] { return is_cancelled_ || has_all_content_ || !queue_.empty(); });
  if (is_cancelled_ || queue_.empty()) return {};
  std::string content = std::move(queue_.front());
  queue_.pop_front();
  return content;
}

}  // namespace conclave::server
