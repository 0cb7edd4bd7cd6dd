// Makes a new directory's name durable. POSIX lets a power cut take the directory with all its synced files until then.
#pragma once

#include <filesystem>
#include <system_error>
#include <tuple>

#include "env/posix/disk.h"

namespace conclave::server {

// Syncs every directory above `path`, because several levels may be new. Errors are ignored, because a parent that is
// read-only or closed to this user must not stop the server. It goes up by "..", which needs no access to those above.
inline void sync_parents(std::filesystem::path path) {
  std::error_code error;
  while (!std::filesystem::equivalent(path, path / "..", error) && !error) {
    path /= "..";
    if (const auto parent = env::PosixDisk::open_directory(path)) std::ignore = (*parent)->sync_directory("");
  }
}

}  // namespace conclave::server
