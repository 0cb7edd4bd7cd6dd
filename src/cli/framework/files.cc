#include "cli/framework/files.h"

#include <array>
#include <cerrno>
#include <memory>
#include <system_error>

namespace conclave::cli {
namespace {

// This is far larger than any valid request, certificate or configuration file.
constexpr size_t kFileBytesMax = size_t{64} << 20;

}  // namespace

Result<std::string> read_file(const std::string& path) {
  const std::unique_ptr<std::FILE, int (*)(std::FILE*)> file(std::fopen(path.c_str(), "rbe"), std::fclose);
  if (!file) return fail(ErrorCode::kIo, "{}: {}", path, std::generic_category().message(errno));
  return read_to_end(*file, path);
}

Result<std::string> read_to_end(std::FILE& file, const std::string& name) {
  std::string text;
  std::array<char, size_t{64} << 10> piece{};
  while (const size_t got = std::fread(piece.data(), 1, piece.size(), &file)) {
    text.append(piece.data(), got);
    if (text.size() > kFileBytesMax) return fail(ErrorCode::kIo, "{} is larger than {} MiB", name, kFileBytesMax >> 20);
  }
  if (std::ferror(&file) != 0) return fail(ErrorCode::kIo, "{}: {}", name, std::generic_category().message(errno));
  return text;
}

}  // namespace conclave::cli
