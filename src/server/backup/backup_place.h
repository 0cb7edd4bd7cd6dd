// Tells whether a backup directory is where its operator meant it to be.
#pragma once

#include <optional>
#include <string>

#include "base/error.h"

namespace conclave::server {

// Says why `directory` is probably a mistake. It looks only at the names, because the disk may hang.
[[nodiscard]] std::optional<std::string> doubt_about_backup_directory(const std::string& directory,
                                                                      const std::string& data);

// Fails with kIo if /etc/fstab or a mount unit in /etc/systemd/system puts `directory` on a disk that is not mounted.
// It may block.
[[nodiscard]] Status check_backup_disk_is_mounted(const std::string& directory, const std::string& data);

// Returns false if either does not exist. It may block.
[[nodiscard]] bool share_file_system(const std::string& one, const std::string& other);

}  // namespace conclave::server
