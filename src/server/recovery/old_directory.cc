#include "server/recovery/old_directory.h"

#include <filesystem>
#include <system_error>
#include <vector>

#include "env/posix/disk.h"
#include "server/data/data_directory.h"
#include "server/data/formation_files.h"

namespace conclave::server {
namespace {

// Marks the directory as that of an interrupted restore, provided that it holds no more than a restore wrote.
Status reopen_unused_restore(env::Disk& disk, const std::string& data, const std::string& kept) {
  if (disk.open(kRestoringFile, {})) return {};
  ASSIGN_OR_RETURN(std::vector<std::string> names, disk.list(""));
  std::erase(names, "lock");
  const Result<Origin> origin = read_origin(disk);
  if (!names.empty() && (!origin || origin->kind != Origin::Kind::kPrepared)) {
    return fail(ErrorCode::kInvalidArgument,
                "{} exists, so this restore was done before, and {} has been used since. Nothing was changed. To "
                "restore again, choose another name for the old data",
                kept, data);
  }
  RETURN_IF_ERROR(disk.open(kRestoringFile, {.mode = env::OpenMode::kCreate}));
  return disk.sync_directory("");
}

std::string why_not_renamed(std::error_code error) {
  if (error == std::errc::invalid_argument) return "a directory cannot move into itself. Choose a place beside it";
  if (error == std::errc::cross_device_link) return "they are on different file systems. Choose a place beside it";
  if (error == std::errc::no_such_file_or_directory) return "the directory that should hold it does not exist";
  if (error == std::errc::device_or_resource_busy) return "a mount point, or a path that ends in a dot, cannot move";
  return error.message();
}

}  // namespace

Status move_old_directory(const std::string& data, const std::string& kept) {
  RETURN_IF_ERROR(check_data_path(data));
  // Even if there is no old data, `kept` must come to exist.
  std::error_code error;
  std::filesystem::create_directories(data, error);
  if (error) return fail(ErrorCode::kIo, "{}: {}", data, error.message());
  // Only the link would move, and the new data would land on another disk.
  if (std::filesystem::is_symlink(data, error))
    return fail(ErrorCode::kInvalidArgument, "{} is a symbolic link: name the directory that it leads to", data);
  ASSIGN_OR_RETURN(const auto disk, env::PosixDisk::open_directory(data));
  const auto lock = disk->lock();
  if (!lock) {
    if (lock.error().code != ErrorCode::kLocked) return fail(lock.error().code, "{}: {}", data, lock.error().message);
    return fail(ErrorCode::kLocked, "a server still runs on the directory {}: stop it first", data);
  }
  if (std::filesystem::exists(kept, error)) return reopen_unused_restore(*disk, data, kept);
  std::filesystem::rename(data, kept, error);
  if (error) return fail(ErrorCode::kIo, "cannot rename {} to {}: {}", data, kept, why_not_renamed(error));
  ASSIGN_OR_RETURN(const auto parent, env::PosixDisk::open_directory(kept + "/.."));
  return parent->sync_directory("");
}

}  // namespace conclave::server
