#include "sim/raft/snapshot_store.h"

#include <algorithm>
#include <charconv>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/mark.h"

namespace conclave::sim {
namespace {

// The sector header: CRC (4 bytes), bytes used (4), total state size (8), term (8), index (8), sector number (8).
constexpr size_t kHeaderBytes = 40;
constexpr size_t kSectorPayloadBytes = kSectorBytes - kHeaderBytes;
// Allows one transfer from the leader and one repair from another peer at the same time.
constexpr size_t kPartialTransfersMax = 2;

std::string encode_snapshot_file(Position last, ByteView content) {
  std::string file;
  uint64_t number = 0;
  for (size_t at = 0; at == 0 || at < content.size(); at += kSectorPayloadBytes) {
    const ByteView piece = content.substr(at, kSectorPayloadBytes);
    const size_t start = file.size();
    file.resize(start + kSectorBytes);
    char* sector = file.data() + start;
    store_le(sector + 4, static_cast<uint32_t>(piece.size()));
    store_le(sector + 8, uint64_t{content.size()});
    store_le(sector + 16, last.term.value());
    store_le(sector + 24, last.index.value());
    store_le(sector + 32, number++);
    std::memcpy(sector + kHeaderBytes, piece.data(), piece.size());
    store_le(sector, crc32c(ByteView(sector + 4, kSectorBytes - 4)));
  }
  return file;
}

// Returns whether the sector has a valid checksum and is sector `number` of the snapshot at `last`.
bool is_valid_sector(ByteView sector, Position last, uint64_t number) {
  return sector.size() == kSectorBytes && load_le<uint32_t>(&sector.front()) == crc32c(sector.substr(4)) &&
         load_le<uint64_t>(sector.data() + 16) == last.term.value() &&
         load_le<uint64_t>(sector.data() + 24) == last.index.value() &&
         load_le<uint64_t>(sector.data() + 32) == number && load_le<uint32_t>(sector.data() + 4) <= kSectorPayloadBytes;
}

bool parse_name(std::string_view name, std::string_view kind, Position& last) {
  if (!name.starts_with(kind)) return false;
  name.remove_prefix(kind.size());
  uint64_t index = 0;
  uint64_t term = 0;
  const auto first = std::from_chars(name.data(), name.data() + name.size(), index);
  if (first.ec != std::errc() || first.ptr == name.data() + name.size() || *first.ptr != '-') return false;
  const auto second = std::from_chars(first.ptr + 1, name.data() + name.size(), term);
  last = {.term = Term(term), .index = LogIndex(index)};
  return second.ec == std::errc() && second.ptr == name.data() + name.size();
}

constexpr std::string_view kCompleteFilePrefix = "snapshot-";
constexpr std::string_view kPartialFilePrefix = "partial-";

bool is_ok_or_not_found(const Status& status) {
  return status || status.error().code == ErrorCode::kNotFound;
}

}  // namespace

std::string SnapshotStore::name_of(Position last, std::string_view kind) {
  return fmt::format("{}{}-{}", kind, last.index, last.term);
}

Result<std::string> SnapshotStore::read_and_verify(const std::string& path, Position last, SnapshotMetadata* metadata) {
  ASSIGN_OR_RETURN(const auto file, disk_.open(path, {}));
  ASSIGN_OR_RETURN(const uint64_t size, file->size());
  if (size == 0 || size % kSectorBytes != 0) return fail(ErrorCode::kMalformed, "{}: {} bytes", path, size);
  std::string bytes(size, '\0');
  std::string content;
  for (int attempt = 0;; ++attempt) {
    content.clear();
    // Retrying distinguishes a misdirected read from permanent damage.
    const Status status = file->read(0, std::span<char>(bytes));
    if (!status && status.error().code != ErrorCode::kUnreadable) return std::unexpected(status.error());
    bool valid = status.has_value();
    for (uint64_t number = 0; valid && number * kSectorBytes < size; ++number) {
      const ByteView sector = ByteView(bytes).substr(number * kSectorBytes, kSectorBytes);
      valid = is_valid_sector(sector, last, number);
      if (valid) content += sector.substr(kHeaderBytes, load_le<uint32_t>(sector.data() + 4));
    }
    valid = valid && content.size() == load_le<uint64_t>(bytes.data() + 8);
    if (valid) break;
    if (attempt == 2) return fail(ErrorCode::kMalformed, "{}: damaged", path);
  }
  ByteReader reader(content);
  const ByteView membership = reader.sized();
  ASSIGN_OR_RETURN(const Membership members, Membership::decode(membership));
  if (metadata != nullptr) *metadata = {.last = last, .membership = members};
  return std::string(reader.rest());
}

Result<std::vector<SnapshotMetadata>> SnapshotStore::open() {
  std::vector<SnapshotMetadata> stored_snapshots;
  partial_transfers_.clear();
  ASSIGN_OR_RETURN(const std::vector<std::string> names, disk_.list(""));
  for (const std::string& name : names) {
    Position last;
    const bool whole = parse_name(name, kCompleteFilePrefix, last);
    const bool partial = !whole && parse_name(name, kPartialFilePrefix, last);
    if (!whole && !partial) {
      if (name.ends_with(".new")) {
        if (Status removed = disk_.remove(name); !is_ok_or_not_found(removed)) return std::unexpected(removed.error());
      }
      continue;
    }
    // Sync first, so that recovery does not rely on data that is only in the page cache.
    auto file = disk_.open(name, {.mode = env::OpenMode::kWrite});
    if (!file && file.error().code == ErrorCode::kNotFound) continue;
    if (!file) return std::unexpected(file.error());
    RETURN_IF_ERROR((*file)->sync());
    if (partial) {
      ASSIGN_OR_RETURN(partial_transfers_[last], (*file)->size());
      REACHED(sim_snapshot_transfer_found);
      continue;
    }
    SnapshotMetadata metadata;
    if (Result<std::string> state = read_and_verify(name, last, &metadata)) {
      stored_snapshots.push_back(metadata);
    } else if (state.error().code == ErrorCode::kCrashed || state.error().code == ErrorCode::kIo) {
      return std::unexpected(state.error());
    } else {
      REACHED(sim_snapshot_damaged);
      if (Status removed = disk_.remove(name); !is_ok_or_not_found(removed)) return std::unexpected(removed.error());
    }
  }
  RETURN_IF_ERROR(disk_.sync_directory(""));
  std::ranges::sort(stored_snapshots, {}, [](const SnapshotMetadata& metadata) { return metadata.last.index; });
  return stored_snapshots;
}

Status SnapshotStore::write(const SnapshotMetadata& metadata, ByteView state) {
  ASSERT(!metadata.membership.empty());
  std::string content;
  std::string membership;
  metadata.membership.encode(membership);
  ByteWriter writer(content);
  writer.sized(membership);
  writer.raw(state);
  const std::string name = name_of(metadata.last, kCompleteFilePrefix);
  const std::string beside = name + ".new";
  auto write_beside = [&]() -> Status {
    ASSIGN_OR_RETURN(auto file, disk_.open(beside, {.mode = env::OpenMode::kCreate}));
    RETURN_IF_ERROR(file->write(0, encode_snapshot_file(metadata.last, content)));
    return file->sync();
  };
  if (Status written = write_beside(); !written) {
    if (written.error().code == ErrorCode::kNoSpace) {
      REACHED(sim_snapshot_no_space);
      if (Status removed = disk_.remove(beside); !is_ok_or_not_found(removed)) return removed;
    }
    return written;
  }
  RETURN_IF_ERROR(disk_.rename(beside, name));
  return disk_.sync_directory("");
}

Result<std::string> SnapshotStore::load(Position last) {
  return read_and_verify(name_of(last, kCompleteFilePrefix), last, nullptr);
}

Result<SnapshotStore::Chunk> SnapshotStore::read(Position last, uint64_t offset, uint64_t bytes_max) {
  const std::string name = name_of(last, kCompleteFilePrefix);
  ASSIGN_OR_RETURN(const auto file, disk_.open(name, {}));
  Chunk piece;
  ASSIGN_OR_RETURN(piece.total, file->size());
  if (offset > piece.total) return fail(ErrorCode::kOutOfRange, "{}: at {} of {}", name, offset, piece.total);
  const uint64_t bytes = std::min(bytes_max, piece.total - offset);
  if (bytes == 0) return piece;
  const uint64_t first = offset / kSectorBytes;
  const uint64_t last_sector = (offset + bytes - 1) / kSectorBytes;
  std::string sectors((last_sector - first + 1) * kSectorBytes, '\0');
  RETURN_IF_ERROR(file->read(first * kSectorBytes, std::span<char>(sectors)));
  for (uint64_t number = first; number <= last_sector; ++number) {
    if (!is_valid_sector(ByteView(sectors).substr((number - first) * kSectorBytes, kSectorBytes), last, number)) {
      return fail(ErrorCode::kMalformed, "{}: sector {} damaged", name, number);
    }
  }
  piece.bytes = sectors.substr(offset - first * kSectorBytes, bytes);
  return piece;
}

Status SnapshotStore::remove(Position last) {
  const Status removed = disk_.remove(name_of(last, kCompleteFilePrefix));
  return is_ok_or_not_found(removed) ? Status() : removed;
}

Status SnapshotStore::remove_before(LogIndex index) {
  ASSIGN_OR_RETURN(const std::vector<std::string> names, disk_.list(""));
  for (const std::string& name : names) {
    Position last;
    const bool whole = parse_name(name, kCompleteFilePrefix, last) && last.index < index;
    const bool partial = !whole && parse_name(name, kPartialFilePrefix, last) && last.index <= index;
    if (!whole && !partial) continue;
    if (partial) partial_transfers_.erase(last);
    if (Status removed = disk_.remove(name); !is_ok_or_not_found(removed)) return removed;
  }
  return {};
}

uint64_t SnapshotStore::received(Position last) const {
  const auto it = partial_transfers_.find(last);
  return it == partial_transfers_.end() ? 0 : it->second;
}

Result<bool> SnapshotStore::receive(const SnapshotMetadata& metadata, uint64_t offset, uint64_t total, ByteView bytes) {
  const std::string name = name_of(metadata.last, kPartialFilePrefix);
  const uint64_t have = received(metadata.last);
  if (offset != have && have <= total) return false;
  if (have == 0) {
    while (partial_transfers_.size() >= kPartialTransfersMax) {
      const Position oldest = partial_transfers_.begin()->first;
      if (Status removed = disk_.remove(name_of(oldest, kPartialFilePrefix)); !is_ok_or_not_found(removed)) {
        return std::unexpected(removed.error());
      }
      partial_transfers_.erase(oldest);
    }
  }
  if (have <= total) {
    auto file = disk_.open(name, {.mode = env::OpenMode::kWrite});
    if (!file && file.error().code == ErrorCode::kNotFound) {
      file = disk_.open(name, {.mode = env::OpenMode::kCreate});
      // If the file disappeared during the transfer, start over.
      if (have > 0) partial_transfers_[metadata.last] = 0;
      if (have > 0 && file) return false;
    }
    if (!file) return std::unexpected(file.error());
    RETURN_IF_ERROR((*file)->write(offset, bytes));
    RETURN_IF_ERROR((*file)->sync());
    partial_transfers_[metadata.last] = have + bytes.size();
    if (have + bytes.size() < total) return false;
  }
  SnapshotMetadata found;
  Result<std::string> state = read_and_verify(name, metadata.last, &found);
  if (state && !(found == metadata)) state = fail(ErrorCode::kMalformed, "{}: another membership", name);
  if (!state) {
    if (state.error().code == ErrorCode::kCrashed || state.error().code == ErrorCode::kIo) {
      return std::unexpected(state.error());
    }
    REACHED(sim_snapshot_transfer_damaged);
    partial_transfers_.erase(metadata.last);
    if (Status removed = disk_.remove(name); !is_ok_or_not_found(removed)) return std::unexpected(removed.error());
    return fail(ErrorCode::kMalformed, "{}", state.error().message);
  }
  partial_transfers_.erase(metadata.last);
  RETURN_IF_ERROR(disk_.rename(name, name_of(metadata.last, kCompleteFilePrefix)));
  RETURN_IF_ERROR(disk_.sync_directory(""));
  return true;
}

}  // namespace conclave::sim
