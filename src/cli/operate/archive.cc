#include "cli/operate/archive.h"

#include <fcntl.h>
#include <unistd.h>
#include <zlib.h>

#include <cerrno>
#include <system_error>

#include "base/assert.h"

namespace conclave::cli {
namespace {

constexpr size_t kBlockBytes = 512;

// Returns the header of a regular file, in the ustar format of POSIX.
std::string tar_header(const std::string& name, size_t size, int64_t unix_time) {
  ASSERT(name.size() < 100);
  std::string header(kBlockBytes, '\0');
  const auto set = [&](size_t offset, const std::string& text) { header.replace(offset, text.size(), text); };
  set(0, name);
  set(100, "0000600");  // mode
  set(108, "0000000");  // owner
  set(116, "0000000");  // group
  set(124, fmt::format("{:011o}", size));
  set(136, fmt::format("{:011o}", unix_time));
  set(148, std::string(8, ' '));  // The checksum counts its own field as spaces.
  set(156, "0");                  // type
  set(257, "ustar");
  set(263, "00");
  unsigned checksum = 0;
  for (const char byte : header) checksum += static_cast<unsigned char>(byte);
  set(148, fmt::format("{:06o}", checksum) + '\0');
  return header;
}

}  // namespace

Status write_archive(const std::string& path, const std::map<std::string, std::string>& files, int64_t unix_time) {
  std::string tar;
  for (const auto& [name, content] : files) {
    tar += tar_header(name, content.size(), unix_time) + content;
    tar.append((kBlockBytes - content.size() % kBlockBytes) % kBlockBytes, '\0');
  }
  tar.append(2 * kBlockBytes, '\0');
  const int descriptor = ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (descriptor < 0) return fail(ErrorCode::kIo, "{}: {}", path, std::generic_category().message(errno));
  gzFile file = ::gzdopen(descriptor, "wb");
  const bool is_written = ::gzfwrite(tar.data(), 1, tar.size(), file) == tar.size();
  if (::gzclose(file) == Z_OK && is_written) return {};
  const int error = errno;
  ::unlink(path.c_str());
  return fail(ErrorCode::kIo, "{}: {}", path, std::generic_category().message(error));
}

}  // namespace conclave::cli
