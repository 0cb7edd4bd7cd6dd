// Makes a new directory's name durable. POSIX lets a power cut take the directory with all its synced files until then.
#pragma once

#include <filesystem>
#include <string>
#include <system_error>
#include <tuple>

#include "env/posix/disk.h"

namespace conclave::server {

// Syncs every directory above `path`, because several levels may be new. Errors are ignored: a parent may be read-only,
// or closed to this user, and then nothing was created in it.
inline void sync_parents(const std::string& path) {
  std::error_code error;
  for (auto level = std::filesystem::canonical(path, error); level.has_relative_path(); level = level.parent_path()) {
    if (const auto parent = env::PosixDisk::open_directory(level.parent_path()))
      std::ignore = (*parent)->sync_directory("");
  }
}

}  // namespace conclave::server
