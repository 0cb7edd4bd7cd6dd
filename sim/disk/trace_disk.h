// An in-memory disk for enumerating the crash states of small logs. It calls a hook at every storage call and can
// produce any state that a power loss could leave there: any subset of the unsynced sectors, name changes and size
// changes. SimDisk (disk.h) injects random faults instead.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "env/disk.h"

namespace conclave::sim {

// The content of a disk: its files by path, and its directories.
struct TraceImage {
  std::map<std::string, std::string> files;
  std::set<std::string> directories;

  // Returns a 64-bit hash of the names and contents, used to deduplicate images.
  [[nodiscard]] uint64_t hash() const;
};

class TraceDisk final : public env::Disk {
 public:
  TraceDisk() = default;
  // Starts with `image` as the durable content.
  explicit TraceDisk(const TraceImage& image);

  // The hook runs during each storage call except reads, when the call's effect has begun but is not yet durable.
  void set_hook(std::function<void(std::string_view call)> hook) { hook_ = std::move(hook); }

  // Returns the number of unsynced changes (sectors, names and sizes), each of which may or may not survive a power
  // loss.
  [[nodiscard]] size_t unsynced_change_count() const;
  // Returns the disk after a power loss in which unsynced change i survives if kept[i] is true.
  [[nodiscard]] TraceImage crash(const std::vector<bool>& kept) const;
  // Like crash(), but change number `torn`, if it is a sector, is written only before byte `cut` (with `keep_front`) or
  // only from there on.
  [[nodiscard]] TraceImage crash_with_torn_sector(const std::vector<bool>& kept, size_t torn, size_t cut,
                                                  bool keep_front) const;
  // Returns the content as the running program sees it, including unsynced changes.
  [[nodiscard]] TraceImage current() const;
  // Returns the number of storage calls so far, excluding reads.
  [[nodiscard]] uint64_t calls() const { return call_count_; }
  // Sets the capacity. Writes that exceed it fail with kNoSpace.
  void set_capacity(uint64_t bytes) { capacity_bytes_ = bytes; }
  // Reads that touch this sector fail with kUnreadable.
  void make_unreadable(std::string_view path, size_t sector) { unreadable_sectors_.emplace(std::string(path), sector); }
  // Lets `count` more storage calls succeed and fails the next with `code`. Unsynced changes are kept.
  void fail_after(uint64_t count, ErrorCode code) {
    calls_until_failure_ = static_cast<int64_t>(count);
    fail_code_ = code;
  }

  [[nodiscard]] Result<std::unique_ptr<env::File>> open(std::string_view path, env::OpenOptions options) override;
  [[nodiscard]] Status rename(std::string_view from, std::string_view to) override;
  [[nodiscard]] Status remove(std::string_view path) override;
  [[nodiscard]] Status create_directory(std::string_view path) override;
  [[nodiscard]] Status sync_directory(std::string_view path) override;
  [[nodiscard]] Result<std::vector<std::string>> list(std::string_view path) override;
  [[nodiscard]] Result<std::unique_ptr<env::DirectoryLock>> lock() override;
  [[nodiscard]] Result<uint64_t> free_bytes() override;

 private:
  friend class TraceFile;
  struct Inode {
    std::string durable;
    std::string current;
    std::set<size_t> unsynced_sectors;
    bool is_size_unsynced = false;
  };
  // An unsynced change to a directory entry.
  struct NameChange {
    enum class Kind : uint8_t { kCreate, kRename, kRemove, kDirectory } kind = Kind::kCreate;
    std::string path;
    std::string to;
    std::shared_ptr<Inode> inode;
  };
  using Names = std::map<std::string, std::shared_ptr<Inode>>;

  Status begin_call(std::string_view call);
  [[nodiscard]] uint64_t used_bytes() const;
  static void apply(const NameChange& change, Names& names, std::set<std::string>& directories);
  [[nodiscard]] std::vector<std::shared_ptr<Inode>> unsynced_inodes() const;
  [[nodiscard]] TraceImage build_image(const std::vector<bool>& kept, size_t torn, size_t cut, bool keep_front) const;

  Names durable_names_;
  Names names_;
  std::set<std::string> durable_directories_;
  std::set<std::string> directories_;
  std::vector<NameChange> unsynced_name_changes_;
  std::function<void(std::string_view)> hook_;
  uint64_t call_count_ = 0;
  uint64_t capacity_bytes_ = UINT64_MAX;
  int64_t calls_until_failure_ = -1;
  ErrorCode fail_code_ = ErrorCode::kIo;
  bool locked_ = false;
  std::set<std::pair<std::string, size_t>> unreadable_sectors_;
};

}  // namespace conclave::sim
