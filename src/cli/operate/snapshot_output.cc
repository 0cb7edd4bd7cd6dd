#include "cli/operate/snapshot_output.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <filesystem>
#include <system_error>
#include <utility>

#include <fmt/format.h>

#include "cli/framework/exit_code.h"
#include "cli/framework/standard_streams.h"

namespace conclave::cli {
namespace {

std::unexpected<Failure> cannot_write(std::string_view name, int error) {
  return failed(kLocalIo, fmt::format("{} cannot be written: {}", name, std::generic_category().message(error)));
}

// Resolves symbolic links, so that the rename does not replace the link. Devices and pipes are refused, because the
// rename would replace them too.
Outcome<std::string> resolve_target_path(const std::string& path) {
  if (path.empty()) return failed(kUsage, "the name of the file is empty");
  std::error_code error;
  const std::filesystem::file_status found = std::filesystem::status(path, error);
  if (!std::filesystem::exists(found)) return path;
  if (std::filesystem::is_directory(found)) return failed(kLocalIo, fmt::format("{} is a directory", path));
  if (!std::filesystem::is_regular_file(found))
    return failed(kLocalIo, fmt::format("{} is a device or a pipe: name a file, or - for standard output", path));
  std::string target = std::filesystem::canonical(path, error).string();
  if (error) return cannot_write(path, error.value());
  return target;
}

// The lock ends with its process, so what a killed command has left is simply used again.
Outcome<int> open_locked(const std::string& part) {
  // The file holds every key and value: only its owner may read it.
  constexpr mode_t kOwnerOnly = S_IRUSR | S_IWUSR;
  const int file = ::open(part.c_str(), O_WRONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, kOwnerOnly);
  if (file == -1) return cannot_write(part, errno);
  // Some network file systems have no locks. The last holder may also have renamed the file just before it let go.
  const bool is_held = ::flock(file, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK;
  struct stat opened{};
  struct stat named{};
  if (is_held || ::fstat(file, &opened) != 0 || ::stat(part.c_str(), &named) != 0 || opened.st_ino != named.st_ino) {
    ::close(file);
    return failed(kLocalIo, fmt::format("another `snapshot save` is writing {}", part));
  }
  (void)::fchmod(file, kOwnerOnly);
  if (::ftruncate(file, 0) == 0) return file;
  const int error = errno;
  ::close(file);
  return cannot_write(part, error);
}

}  // namespace

Outcome<std::unique_ptr<SnapshotOutput>> SnapshotOutput::open(const std::string& path) {
  if (path == server::kStandardStream) {
    if (was_standard_output_closed()) return failed(kLocalIo, "standard output is closed, so nothing was saved");
    if (::isatty(STDOUT_FILENO) == 1)
      return failed(kUsage, "standard output is a terminal: pipe the snapshot into a program, or name a file");
    // A reader that has ended then yields a message and an exit code.
    std::signal(SIGPIPE, SIG_IGN);
    return std::make_unique<SnapshotOutput>("", STDOUT_FILENO);
  }
  ASSIGN_OR_RETURN(std::string target, resolve_target_path(path));
  ASSIGN_OR_RETURN(const int file, open_locked(target + ".part"));
  return std::make_unique<SnapshotOutput>(std::move(target), file);
}

SnapshotOutput::~SnapshotOutput() {
  if (!is_file()) return;
  if (!is_committed_) (void)::unlink(part().c_str());
  ::close(descriptor_);
}

Outcome<> SnapshotOutput::write(ByteView bytes) {
  if (!is_file()) stream_checker_.add(bytes);
  while (!bytes.empty()) {
    const ssize_t count = ::write(descriptor_, bytes.data(), bytes.size());
    const int error = errno;
    if (count >= 0) {
      bytes.remove_prefix(static_cast<size_t>(count));
    } else if (error == EAGAIN) {
      pollfd room{.fd = descriptor_, .events = POLLOUT, .revents = 0};
      (void)::poll(&room, 1, -1);
    } else if (error != EINTR) {
      return cannot_write(is_file() ? part() : "standard output", error);
    }
  }
  return {};
}

Outcome<SnapshotOutput::Checked> SnapshotOutput::check() {
  if (is_file() && ::fsync(descriptor_) != 0) {
    const int error = errno;
    return cannot_write(part(), error);
  }
  Result<Checked> checked = is_file() ? server::check_snapshot_file(part()) : stream_checker_.finish();
  if (!checked) return failed(kLocalIo, checked.error().message);
  return std::move(*checked);
}

Outcome<std::optional<int64_t>> SnapshotOutput::replaced_revision() const {
  if (std::error_code error; !is_file() || !std::filesystem::exists(target_, error)) return std::nullopt;
  const Result<Checked> found = server::check_snapshot_file(target_);
  if (found) return found->revision;
  if (found.error().code == ErrorCode::kMalformed) return std::nullopt;
  return failed(kLocalIo, found.error().message);
}

Outcome<> SnapshotOutput::commit() {
  if (!is_file()) return {};
  std::error_code error;
  std::filesystem::rename(part(), target_, error);
  if (error) return cannot_write(target_, error.value());
  is_committed_ = true;
  // A directory that may be written but not read cannot be synced. A crash then leaves the old or the new file.
  const std::filesystem::path parent = std::filesystem::absolute(target_, error).parent_path();
  if (const int directory = ::open(parent.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC); directory != -1) {
    (void)::fsync(directory);
    ::close(directory);
  }
  return {};
}

}  // namespace conclave::cli
