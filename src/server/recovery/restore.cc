#include "server/recovery/restore.h"

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <fstream>
#include <functional>
#include <memory>
#include <system_error>
#include <utility>

#include "api/etcd/snapshot_frame.h"
#include "keyspace/snapshot.h"

namespace conclave::server {
namespace {

constexpr size_t kReadBytes = size_t{1} << 20;
// The offset and value of the magic number in etcd's own (bbolt) snapshot files.
constexpr size_t kEtcdMagicOffset = 16;
constexpr std::string_view kEtcdMagic = "\xed\xda\x0c\xed";

// Passes the file's content to `take` in pieces, the last of which is one block. Verifies and returns the trailing
// hash.
Result<std::string> read_file(const std::string& path, const std::function<Status(ByteView piece, bool last)>& take) {
  std::ifstream file(path, std::ios::binary | std::ios::ate);
  if (!file) return fail(ErrorCode::kIo, "{}: {}", path, std::generic_category().message(errno));
  const auto size = static_cast<uint64_t>(file.tellg());
  file.seekg(0);
  if (size < api::kSnapshotBlockBytes + api::kSnapshotHashBytes ||
      size % api::kSnapshotBlockBytes != api::kSnapshotHashBytes) {
    return fail(ErrorCode::kMalformed, "{} is not a whole snapshot: it was cut off, or is another kind of file", path);
  }
  api::Sha256 hash;
  std::string piece;
  uint64_t left = size - api::kSnapshotHashBytes;
  bool is_first = true;
  const auto read = [&](uint64_t bytes) -> Status {
    piece.resize(bytes);
    if (!file.read(piece.data(), static_cast<std::streamsize>(bytes)))
      return fail(ErrorCode::kIo, "{} cannot be read", path);
    return {};
  };
  while (left > 0) {
    const bool is_last = left == api::kSnapshotBlockBytes;
    RETURN_IF_ERROR(read(is_last ? left : std::min<uint64_t>(kReadBytes, left - api::kSnapshotBlockBytes)));
    if (std::exchange(is_first, false) && ByteView(piece).substr(kEtcdMagicOffset).starts_with(kEtcdMagic)) {
      return fail(ErrorCode::kMalformed,
                  "{} is a snapshot of etcd's own format, which only etcd can restore. Restore it into a temporary "
                  "etcd, and copy that with `conclave import`",
                  path);
    }
    left -= piece.size();
    hash.add(piece);
    RETURN_IF_ERROR(take(piece, is_last));
  }
  RETURN_IF_ERROR(read(api::kSnapshotHashBytes));
  if (piece != hash.finish())
    return fail(ErrorCode::kMalformed, "{} is damaged: its hash does not match its content", path);
  return piece;
}

struct LoadedSnapshot {
  std::unique_ptr<keyspace::Keyspace> keyspace;
  // Derived from the file's hash, so different snapshots yield different clusters.
  ClusterId id;
};

Result<LoadedSnapshot> load_snapshot_file(const std::string& path) {
  // Check the hash first, because parsing a damaged file would give a confusing error.
  RETURN_IF_ERROR(check_snapshot_hash(path));
  LoadedSnapshot saved{.keyspace = std::make_unique<keyspace::Keyspace>()};
  keyspace::SnapshotLoader loader(*saved.keyspace);
  const auto hash = read_file(path, [&](ByteView piece, bool last) {
    // Strip the zero padding. The content ends with a minimal varint, so its last byte is never zero.
    if (last) piece = piece.substr(0, piece.find_last_not_of('\0') + 1);
    return loader.feed(piece);
  });
  if (!hash) return std::unexpected(hash.error());
  RETURN_IF_ERROR(loader.finish());
  uint64_t id = 0;
  std::memcpy(&id, hash->data(), sizeof(id));
  saved.id = ClusterId(id | 1);
  return saved;
}

}  // namespace

Status check_snapshot_hash(const std::string& path) {
  const auto hash = read_file(path, [](ByteView, bool) { return Status(); });
  return hash ? Status() : std::unexpected(hash.error());
}

Result<SnapshotSummary> verify_snapshot_file(const std::string& path) {
  ASSIGN_OR_RETURN(const LoadedSnapshot saved, load_snapshot_file(path));
  const keyspace::Tables& tables = saved.keyspace->tables();
  return SnapshotSummary{
      .revision = saved.keyspace->revision().value(),
      .keys = saved.keyspace->store().tree().totals({.kind = keyspace::KeyRange::Kind::kFrom}).live_keys,
      .leases = tables.leases().size(),
      .sessions = tables.sessions().size()};
}

Result<RebuiltCluster> restore(const RestoreOptions& options) {
  ASSIGN_OR_RETURN(std::vector<JoinEntry> servers, parse_join(options.join));
  if (servers.empty()) {
    servers.push_back({.name = options.name});
  } else if (std::ranges::find(servers, options.name, &JoinEntry::name) == servers.end()) {
    return fail(ErrorCode::kInvalidArgument, "--join does not name '{}'", options.name);
  }
  ASSIGN_OR_RETURN(const LoadedSnapshot saved, load_snapshot_file(options.file));
  const OldState origin{
      .cluster = saved.id, .last = {.term = Term(1), .index = saved.keyspace->applied()}, .above = options.above};
  // Start in term 2, because servers take term 1 to mean that the cluster is still being created.
  return rebuild_cluster(*saved.keyspace, {.data = options.data, .name = options.name, .servers = servers}, origin,
                         Term(2));
}

}  // namespace conclave::server
