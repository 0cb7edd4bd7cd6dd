// A disk on which some files are absent or unreadable for a while, although no byte of them is damaged.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "env/testing/forwarding_disk.h"

namespace conclave::env {

class ObscuredDisk final : public ForwardingDisk {
 public:
  enum class Fault : uint8_t { kNone, kAbsent, kUnreadable };
  using ForwardingDisk::ForwardingDisk;

  // The fault hits every path that begins with `prefix`.
  void obscure(Fault fault, std::string prefix) {
    fault_ = fault;
    prefix_ = std::move(prefix);
  }
  void reveal() { fault_ = Fault::kNone; }
  [[nodiscard]] bool is_obscured() const { return fault_ != Fault::kNone; }

  Result<std::unique_ptr<File>> open(std::string_view path, OpenOptions options) override {
    if (is_hit(Fault::kAbsent, path)) {
      if (options.mode != OpenMode::kCreate) return fail(ErrorCode::kNotFound, "open {}: No such file", path);
      // The new file takes the place of the absent one, which never comes back.
      std::ignore = ForwardingDisk::remove(path);
      reveal();
    }
    ASSIGN_OR_RETURN(std::unique_ptr<File> file, ForwardingDisk::open(path, options));
    if (!is_hit(Fault::kUnreadable, path) || options.mode != OpenMode::kRead) return file;
    return std::make_unique<UnreadableFile>(std::move(file), std::string(path));
  }
  Status rename(std::string_view from, std::string_view to) override {
    if (is_hit(Fault::kAbsent, to)) reveal();
    return ForwardingDisk::rename(from, to);
  }
  Result<std::vector<std::string>> list(std::string_view path) override {
    ASSIGN_OR_RETURN(std::vector<std::string> names, ForwardingDisk::list(path));
    std::erase_if(names,
                  [&](const std::string& name) { return is_hit(Fault::kAbsent, std::string(path) + "/" + name); });
    return names;
  }

 private:
  class UnreadableFile final : public File {
   public:
    UnreadableFile(std::unique_ptr<File> file, std::string path) : file_(std::move(file)), path_(std::move(path)) {}
    Status read(uint64_t, std::span<char>) override {
      return fail(ErrorCode::kUnreadable, "read {}: I/O error", path_);
    }
    Status write(uint64_t offset, ByteView bytes) override { return file_->write(offset, bytes); }
    Status write_durable(uint64_t offset, ByteView bytes) override { return file_->write_durable(offset, bytes); }
    Status sync() override { return file_->sync(); }
    Result<uint64_t> size() override { return file_->size(); }
    Status resize(uint64_t bytes) override { return file_->resize(bytes); }

   private:
    std::unique_ptr<File> file_;
    std::string path_;
  };

  [[nodiscard]] bool is_hit(Fault fault, std::string_view path) const {
    return fault_ == fault && path.starts_with(prefix_);
  }

  Fault fault_ = Fault::kNone;
  std::string prefix_;
};

}  // namespace conclave::env
