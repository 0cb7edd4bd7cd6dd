#include "server/backup/backup_place.h"

#include <mntent.h>
#include <sys/stat.h>

#include <array>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>

namespace conclave::server {
namespace {

struct DeclaredMount {
  std::string declared_in;
  std::string source;
  std::filesystem::path point;
};

// The result ends in a slash, so that a directory's name is a prefix of only the names inside it.
std::string full_directory_name(const std::filesystem::path& path) {
  std::error_code error;
  return (std::filesystem::absolute(path, error) / "").lexically_normal().string();
}

// Returns whether `path`, as it is written or with its links followed, is `directory` or inside it.
bool leads_into(const std::string& path, const std::filesystem::path& directory) {
  std::error_code error;
  const std::string prefix = full_directory_name(directory);
  return full_directory_name(path).starts_with(prefix) ||
         full_directory_name(std::filesystem::weakly_canonical(path, error)).starts_with(prefix);
}

void add_mounts_of_fstab(std::vector<DeclaredMount>& mounts) {
  constexpr const char* kFstab = "/etc/fstab";
  std::FILE* const table = ::setmntent(kFstab, "re");
  if (table == nullptr) return;
  mntent entry{};
  std::array<char, 4096> line{};
  while (::getmntent_r(table, &entry, line.data(), static_cast<int>(line.size())) != nullptr)
    mounts.push_back({.declared_in = kFstab, .source = entry.mnt_fsname, .point = entry.mnt_dir});
  ::endmntent(table);
}

void add_mounts_of_units(std::vector<DeclaredMount>& mounts) {
  std::error_code error;
  for (std::filesystem::directory_iterator unit("/etc/systemd/system", error), end; unit != end;
       unit.increment(error)) {
    if (unit->path().extension() != ".mount") continue;
    DeclaredMount mount{.declared_in = unit->path().string()};
    std::ifstream file(unit->path());
    for (std::string line; std::getline(file, line);) {
      if (line.starts_with("What=")) mount.source = line.substr(line.find('=') + 1);
      if (line.starts_with("Where=")) mount.point = line.substr(line.find('=') + 1);
    }
    mounts.push_back(std::move(mount));
  }
}

// The kernel's list of mounts cannot tell, because systemd makes each writable directory of a service a mount point.
bool is_mounted(const DeclaredMount& mount) {
  std::error_code error;
  // Looking inside sets off an automount.
  const std::filesystem::path inside = mount.point / ".";
  if (!std::filesystem::exists(inside, error)) return false;
  if (!share_file_system(inside.string(), (mount.point / "..").string())) return true;
  // A bind mount may stay on one file system. If its source is hidden from this user, it gets the benefit of the doubt.
  return std::filesystem::equivalent(mount.source, inside, error) || error == std::errc::permission_denied;
}

}  // namespace

std::optional<std::string> doubt_about_backup_directory(const std::string& directory, const std::string& data) {
  if (directory.empty()) return std::nullopt;
  const std::string full = full_directory_name(directory);
  const auto doubt = [&full](std::string_view why) {
    return fmt::format("--backup-dir {}. The backups go to <{}>", why, full);
  };
  const auto is_stray = [](char each) {
    return static_cast<unsigned char>(each) <= ' ' || each == '"' || each == '\'';
  };
  if (directory.starts_with('~') || directory.contains('$')) return doubt("has a ~ or $, which only a shell expands");
  if (directory.contains("://")) return doubt("looks like a URL, but names a local directory");
  if (is_stray(directory.front()) || is_stray(directory.back()))
    return doubt("has a quote, a space or a control character at one end");
  if (full.starts_with(full_directory_name(data)))
    return doubt("is inside the data directory, which a restore and some repairs empty");
  return std::nullopt;
}

Status check_backup_disk_is_mounted(const std::string& directory, const std::string& data) {
  std::vector<DeclaredMount> mounts;
  add_mounts_of_fstab(mounts);
  add_mounts_of_units(mounts);
  for (const DeclaredMount& mount : mounts) {
    // A disk that would hold the data too, such as the root, is no backup disk.
    if (!mount.point.is_absolute() || !leads_into(directory, mount.point) || leads_into(data, mount.point)) continue;
    if (is_mounted(mount)) continue;
    return fail(ErrorCode::kIo, "the disk that {} names for {} is not mounted, or cannot be entered", mount.declared_in,
                mount.point.string());
  }
  return {};
}

bool share_file_system(const std::string& one, const std::string& other) {
  struct stat first{};
  struct stat second{};
  return ::stat(one.c_str(), &first) == 0 && ::stat(other.c_str(), &second) == 0 && first.st_dev == second.st_dev;
}

}  // namespace conclave::server
