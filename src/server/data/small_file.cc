#include "server/data/small_file.h"

#include <memory>

namespace conclave::server {
namespace {

constexpr uint64_t kFileBytesMax = 4096;

std::string temporary_name(std::string_view name) {
  return std::string(name) + ".new";
}

Status write_contents(env::File& file, std::string_view text) {
  RETURN_IF_ERROR(file.write(0, text));
  RETURN_IF_ERROR(file.resize(text.size()));
  return file.sync();
}

// Reserves disk space for the next write of the file. A failure is ignored, because it only loses the reservation.
// The spare fills a whole block, because btrfs keeps a smaller file in its metadata and cannot overwrite it there.
void create_spare_file(env::Disk& disk, std::string_view name) {
  const auto file = disk.open(temporary_name(name), {.mode = env::OpenMode::kCreate});
  if (file && !write_contents(**file, std::string(kFileBytesMax, '\n'))) (void)disk.remove(temporary_name(name));
}

}  // namespace

Result<std::string> read_small_file(env::Disk& disk, std::string_view name) {
  ASSIGN_OR_RETURN(const auto file, disk.open(name, {}));
  ASSIGN_OR_RETURN(const uint64_t size, file->size());
  if (size > kFileBytesMax) return fail(ErrorCode::kMalformed, "the file {} is damaged: {} bytes", name, size);
  std::string text(size, '\0');
  RETURN_IF_ERROR(file->read(0, text));
  return text;
}

Status write_small_file(env::Disk& disk, std::string_view name, std::string_view text) {
  auto file = disk.open(temporary_name(name), {.mode = env::OpenMode::kWrite});
  if (!file && file.error().code == ErrorCode::kNotFound) {
    file = disk.open(temporary_name(name), {.mode = env::OpenMode::kCreate});
  }
  if (!file) return std::unexpected(std::move(file).error());
  RETURN_IF_ERROR(write_contents(**file, text));
  file->reset();
  RETURN_IF_ERROR(disk.rename(temporary_name(name), name));
  RETURN_IF_ERROR(disk.sync_directory(""));
  create_spare_file(disk, name);
  return {};
}

}  // namespace conclave::server
