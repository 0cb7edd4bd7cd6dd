#include "wal/snapshot.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <map>
#include <span>

#include <fmt/format.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/mark.h"

namespace conclave::wal {
namespace {

constexpr std::string_view kSuffix = ".snapshot";
constexpr std::string_view kUnfinishedSuffix = ".writing";
constexpr std::string_view kReceivingSuffix = ".receiving";
// The number of block headers that a sender indexes per step. Each takes about a microsecond to read.
constexpr int kBlocksIndexedPerStep = 256;
// A receiver syncs after this many bytes, which limits how much must be resent after a crash.
constexpr uint64_t kReceiveSyncBytes = uint64_t{4} << 20;

std::string base_path(const SnapshotName& name) {
  return fmt::format("{}/{:016x}-{:016x}-{:016x}", kSnapshotDirectory, name.group, name.last.index, name.last.term);
}
std::string unfinished_path(const SnapshotName& name) {
  return base_path(name) + std::string(kUnfinishedSuffix);
}
std::string receiving_path(const SnapshotName& name) {
  return base_path(name) + std::string(kReceivingSuffix);
}

// Parses "<group>-<index>-<term><suffix>", where each number has 16 hex digits.
std::optional<SnapshotName> parse_name(std::string_view name, std::string_view suffix) {
  if (!name.ends_with(suffix) || name.size() != 50 + suffix.size() || name[16] != '-' || name[33] != '-' ||
      name.find_first_of("ABCDEF") != std::string_view::npos) {
    return std::nullopt;
  }
  const auto number = [&](size_t at, uint64_t& value) {
    const char* from = name.data() + at;
    const auto [end, error] = std::from_chars(from, from + 16, value, 16);
    return error == std::errc() && end == from + 16;
  };
  uint64_t group = 0;
  uint64_t index = 0;
  uint64_t term = 0;
  if (!number(0, group) || !number(17, index) || !number(34, term) || group == 0) return std::nullopt;
  return SnapshotName{.group = GroupId(group), .last = {.term = Term(term), .index = LogIndex(index)}};
}

Status ensure_directory(env::Disk& disk) {
  Status made = disk.create_directory(kSnapshotDirectory);
  if (!made && made.error().code == ErrorCode::kAlreadyExists) return {};
  RETURN_IF_ERROR(made);
  return disk.sync_directory("");
}

Result<std::vector<std::string>> names_in_directory(env::Disk& disk) {
  auto names = disk.list(kSnapshotDirectory);
  if (!names && names.error().code == ErrorCode::kNotFound) return std::vector<std::string>();
  return names;
}

Status remove_partial_file(env::Disk& disk, const std::string& path) {
  Status removed = disk.remove(path);
  if (!removed && removed.error().code == ErrorCode::kNotFound) return {};
  return removed;
}

Result<std::unique_ptr<env::File>> recreate_file(env::Disk& disk, const std::string& path) {
  RETURN_IF_ERROR(remove_partial_file(disk, path));
  return disk.open(path, {.mode = env::OpenMode::kCreate});
}

// Verifies the next blocks and sets `good_to` to the end of the last intact one. Returns false at the end of the file.
Result<bool> verify_next_blocks(SnapshotReader& reader, uint64_t& good_to) {
  std::string content;
  for (size_t verified = 0; verified < kSnapshotStepBytes; verified += content.size()) {
    ASSIGN_OR_RETURN(const bool more, reader.next(content));
    if (!more) return false;
    good_to = reader.offset();
  }
  return true;
}

bool is_older(const SnapshotName& a, const SnapshotName& b) {
  return std::pair(a.group, a.last.index) < std::pair(b.group, b.last.index);
}

}  // namespace

std::string snapshot_path(const SnapshotName& name) {
  return base_path(name) + std::string(kSuffix);
}

Result<std::vector<SnapshotName>> list_snapshots(env::Disk& disk) {
  ASSIGN_OR_RETURN(const auto names, names_in_directory(disk));
  std::vector<SnapshotName> found;
  for (const std::string& name : names) {
    if (const auto parsed = parse_name(name, kSuffix)) found.push_back(*parsed);
  }
  std::ranges::sort(found, is_older);
  return found;
}

Status remove_unfinished_snapshots(env::Disk& disk) {
  ASSIGN_OR_RETURN(const auto names, names_in_directory(disk));
  for (const std::string& name : names) {
    if (name.ends_with(kUnfinishedSuffix)) RETURN_IF_ERROR(disk.remove(fmt::format("{}/{}", kSnapshotDirectory, name)));
  }
  // A killed process may have left unsynced directory entries. Sync them before recovery relies on them.
  Status synced = disk.sync_directory(kSnapshotDirectory);
  if (!synced && synced.error().code == ErrorCode::kNotFound) return {};
  RETURN_IF_ERROR(synced);
  // If the directory is empty, the process may have died before ensure_directory() synced its name. A power cut could
  // then take all later snapshots.
  return names.empty() ? disk.sync_directory("") : Status();
}

Status remove_abandoned_transfers(env::Disk& disk, const SnapshotSurvey& survey) {
  ASSIGN_OR_RETURN(const auto names, names_in_directory(disk));
  // A partial transfer is useful only if it is newer than the group's newest snapshot.
  std::map<GroupId, LogIndex> have;
  for (const SnapshotHeader& good : survey.good)
    have[good.group] = std::max(have[good.group], good.metadata.last.index);
  std::vector<SnapshotName> transfers;
  for (const std::string& name : names) {
    if (const auto parsed = parse_name(name, kReceivingSuffix)) transfers.push_back(*parsed);
  }
  std::ranges::sort(transfers, is_older);
  for (auto transfer = transfers.rbegin(); transfer != transfers.rend(); ++transfer) {
    LogIndex& newest = have[transfer->group];
    if (transfer->last.index > newest) {
      newest = transfer->last.index;
      continue;
    }
    REACHED(wal_snapshot_transfer_abandoned);
    RETURN_IF_ERROR(disk.remove(receiving_path(*transfer)));
  }
  return {};
}

Result<SnapshotName> prune_snapshots(env::Disk& disk, GroupId group, LogIndex newest, size_t kept, LogIndex fallback) {
  ASSIGN_OR_RETURN(auto names, list_snapshots(disk));
  std::erase_if(names, [&](const SnapshotName& name) { return name.group != group || name.last.index > newest; });
  if (names.empty()) return fail(ErrorCode::kNotFound, "group {}: no snapshot", group);
  // The snapshots after the fallback go first, so they are moved to the front.
  const auto last = std::prev(names.end());
  const auto unused = std::ranges::upper_bound(names.begin(), last, fallback, {},
                                               [](const SnapshotName& name) { return name.last.index; });
  const size_t dropped = std::max(static_cast<size_t>(last - unused), names.size() - std::min(names.size(), kept));
  std::rotate(names.begin(), unused, last);
  for (size_t i = 0; i < dropped; ++i) RETURN_IF_ERROR(disk.remove(snapshot_path(names[i])));
  if (dropped > 0) RETURN_IF_ERROR(disk.sync_directory(kSnapshotDirectory));
  return names[dropped];
}

SnapshotWriter::SnapshotWriter(env::Disk& disk, const SnapshotHeader& header, bool compress)
    : disk_(disk), name_{.group = header.group, .last = header.metadata.last}, compress_(compress) {}

Result<std::unique_ptr<SnapshotWriter>> SnapshotWriter::begin(env::Disk& disk, const SnapshotHeader& header,
                                                              bool compress) {
  RETURN_IF_ERROR(ensure_directory(disk));
  auto writer = std::unique_ptr<SnapshotWriter>(new SnapshotWriter(disk, header, compress));
  ASSIGN_OR_RETURN(writer->file_, recreate_file(disk, unfinished_path(writer->name_)));
  encode_snapshot_header(header, writer->encoded_bytes_);
  writer->checksum_seed_ = snapshot_checksum_seed(writer->encoded_bytes_);
  if (Status written = writer->write_encoded_bytes(); !written) {
    // Each attempt has another name, so a full disk would collect empty files.
    if (written.error().code == ErrorCode::kNoSpace) RETURN_IF_ERROR(writer->abandon());
    return std::unexpected(std::move(written).error());
  }
  return writer;
}

Status SnapshotWriter::write_encoded_bytes() {
  RETURN_IF_ERROR(file_->write(offset_, encoded_bytes_));
  offset_ += encoded_bytes_.size();
  encoded_bytes_.clear();
  return write_back_.on_written(*file_, offset_);
}

Status SnapshotWriter::write_block(ByteView content) {
  encode_snapshot_block(content, footer_.blocks, compress_, checksum_seed_, encoded_bytes_);
  footer_.content_checksum = crc32c(content, footer_.content_checksum);
  footer_.content_bytes += content.size();
  ++footer_.blocks;
  return write_encoded_bytes();
}

Status SnapshotWriter::append(ByteView content) {
  while (!content.empty()) {
    const size_t part = std::min(content.size(), kSnapshotBlockBytes - pending_content_.size());
    if (pending_content_.empty() && part == kSnapshotBlockBytes) {
      RETURN_IF_ERROR(write_block(content.substr(0, part)));
    } else {
      pending_content_.append(content.substr(0, part));
      if (pending_content_.size() == kSnapshotBlockBytes) {
        RETURN_IF_ERROR(write_block(pending_content_));
        pending_content_.clear();
      }
    }
    content.remove_prefix(part);
  }
  return {};
}

Status SnapshotWriter::seal() {
  if (!pending_content_.empty()) RETURN_IF_ERROR(write_block(pending_content_));
  pending_content_.clear();
  encode_snapshot_footer(footer_, checksum_seed_, encoded_bytes_);
  RETURN_IF_ERROR(write_encoded_bytes());
  RETURN_IF_ERROR(file_->sync());
  file_->drop_cache(0, offset_);  // so that reading it back tests the disk
  file_.reset();
  return {};
}

Result<std::unique_ptr<SnapshotReader>> SnapshotWriter::read_back() {
  return SnapshotReader::open_path(disk_, unfinished_path(name_));
}

Result<SnapshotName> SnapshotWriter::finish() {
  if (file_ != nullptr) RETURN_IF_ERROR(seal());
  RETURN_IF_ERROR(disk_.rename(unfinished_path(name_), snapshot_path(name_)));
  RETURN_IF_ERROR(disk_.sync_directory(kSnapshotDirectory));
  return name_;
}

Status SnapshotWriter::abandon() {
  file_.reset();
  return remove_partial_file(disk_, unfinished_path(name_));
}

Result<std::unique_ptr<SnapshotReader>> SnapshotReader::open(env::Disk& disk, const SnapshotName& name) {
  ASSIGN_OR_RETURN(auto reader, open_path(disk, snapshot_path(name)));
  if (reader->header_.group != name.group || reader->header_.metadata.last != name.last) {
    return fail(ErrorCode::kMalformed, "{}: holds the snapshot of group {} at index {}", snapshot_path(name),
                reader->header_.group, reader->header_.metadata.last.index);
  }
  return reader;
}

Result<std::unique_ptr<SnapshotReader>> SnapshotReader::open_path(env::Disk& disk, std::string_view path) {
  auto reader = std::unique_ptr<SnapshotReader>(new SnapshotReader);
  ASSIGN_OR_RETURN(reader->file_, disk.open(path, {}));
  ASSIGN_OR_RETURN(reader->file_bytes_, reader->file_->size());
  RETURN_IF_ERROR(reader->read(kSnapshotPrefixBytes, reader->bytes_));
  ASSIGN_OR_RETURN(const uint32_t length, decode_snapshot_header_length(reader->bytes_));
  RETURN_IF_ERROR(reader->read(length, reader->bytes_));
  ASSIGN_OR_RETURN(reader->header_, decode_snapshot_header(reader->bytes_));
  reader->checksum_seed_ = snapshot_checksum_seed(reader->bytes_);
  reader->offset_ = length;
  return reader;
}

Status SnapshotReader::read(uint64_t bytes, std::string& into) {
  if (bytes > file_bytes_ - std::min(file_bytes_, offset_)) {
    return fail(ErrorCode::kMalformed, "snapshot: truncated at {} of block {}", file_bytes_, footer_.blocks);
  }
  into.resize(bytes);
  return file_->read(offset_, into);
}

Result<bool> SnapshotReader::advance(std::string* content) {
  const auto here = [&](Error error) {
    error.message += fmt::format(" (at offset {})", offset_);
    return std::unexpected(std::move(error));
  };
  static_assert(kBlockHeaderBytes == kSnapshotFooterBytes);
  if (Status got = read(kBlockHeaderBytes, bytes_); !got) return here(std::move(got).error());
  if (looks_like_footer(bytes_)) {
    auto footer = decode_snapshot_footer(bytes_, checksum_seed_);
    if (!footer) return here(std::move(footer).error());
    if (footer->blocks != footer_.blocks || footer->content_bytes != footer_.content_bytes ||
        (!has_skipped_blocks_ && footer->content_checksum != footer_.content_checksum)) {
      return here({ErrorCode::kMalformed, "snapshot: the footer does not match the content"});
    }
    if (offset_ + kSnapshotFooterBytes != file_bytes_)
      return here({ErrorCode::kMalformed, "snapshot: extra bytes after the footer"});
    return false;
  }
  auto block = decode_block_header(bytes_, footer_.blocks, checksum_seed_);
  if (!block) return here(std::move(block).error());
  offset_ += kBlockHeaderBytes;
  if (Status got = read(block->stored_bytes, bytes_); !got) return here(std::move(got).error());
  const Status good = content != nullptr ? decode_block_content(*block, bytes_, checksum_seed_, *content)
                                         : verify_block_checksum(*block, bytes_, checksum_seed_);
  if (!good) return here(good.error());
  offset_ += block->stored_bytes;
  ++footer_.blocks;
  footer_.content_bytes += block->content_bytes;
  if (content != nullptr) {
    footer_.content_checksum = crc32c(*content, footer_.content_checksum);
  } else {
    has_skipped_blocks_ = true;
  }
  return true;
}

Result<SnapshotHeader> check_snapshot(env::Disk& disk, const SnapshotName& name) {
  ASSIGN_OR_RETURN(const auto reader, SnapshotReader::open(disk, name));
  for (bool more = true; more;) {
    ASSIGN_OR_RETURN(more, reader->skip());
  }
  return reader->header();
}

Result<SnapshotSurvey> survey_snapshots(env::Disk& disk) {
  ASSIGN_OR_RETURN(const auto names, list_snapshots(disk));
  SnapshotSurvey survey;
  for (const SnapshotName& name : names) {
    Result<SnapshotHeader> good = check_snapshot(disk, name);
    if (good) {
      survey.good.push_back(std::move(*good));
      continue;
    }
    REACHED(wal_snapshot_damaged);
    const ErrorCode code = good.error().code;
    if (code == ErrorCode::kIo || code == ErrorCode::kCrashed) return std::unexpected(std::move(good).error());
    survey.damaged.emplace_back(name, std::move(good).error());
  }
  return survey;
}

// ---- Sending ----

Result<std::unique_ptr<SnapshotSender>> SnapshotSender::open(env::Disk& disk, const SnapshotName& name) {
  // Opening a reader verifies that the header matches the file name.
  ASSIGN_OR_RETURN(const auto reader, SnapshotReader::open(disk, name));
  auto sender = std::unique_ptr<SnapshotSender>(new SnapshotSender);
  ASSIGN_OR_RETURN(sender->file_, disk.open(snapshot_path(name), {}));
  ASSIGN_OR_RETURN(sender->file_bytes_, sender->file_->size());
  std::string header(reader->offset(), '\0');
  RETURN_IF_ERROR(sender->file_->read(0, header));
  sender->checksum_seed_ = snapshot_checksum_seed(header);
  sender->block_offsets_.push_back(header.size());
  return sender;
}

Result<bool> SnapshotSender::find(uint64_t offset) {
  std::array<char, kBlockHeaderBytes> header{};
  for (int step = 0; step < kBlocksIndexedPerStep; ++step) {
    const uint64_t at = block_offsets_.back();
    if (footer_found_ || offset < at) return true;
    if (header.size() > file_bytes_ - std::min(file_bytes_, at))
      return fail(ErrorCode::kMalformed, "snapshot: truncated at {}", file_bytes_);
    RETURN_IF_ERROR(file_->read(at, header));
    const ByteView bytes(header.data(), header.size());
    if (looks_like_footer(bytes)) {
      footer_found_ = true;
      return true;
    }
    ASSIGN_OR_RETURN(const SnapshotBlock block, decode_block_header(bytes, block_offsets_.size() - 1, checksum_seed_));
    block_offsets_.push_back(at + kBlockHeaderBytes + block.stored_bytes);
  }
  return false;
}

Result<std::string> SnapshotSender::read(uint64_t offset, size_t bytes_max) {
  if (offset >= file_bytes_) return std::string();
  const uint64_t end = offset + std::min<uint64_t>(bytes_max, file_bytes_ - offset);
  // Start at the block that contains `offset`. The file header counts as part of the first block.
  auto number = static_cast<uint64_t>(std::ranges::upper_bound(block_offsets_, offset) - block_offsets_.begin());
  number -= number > 0 ? 1 : 0;
  const uint64_t from = offset < block_offsets_.front() ? 0 : block_offsets_[number];
  std::string bytes;
  const auto read_to = [&](uint64_t to) -> Status {
    if (to > file_bytes_)
      return fail(ErrorCode::kMalformed, "snapshot: truncated at {} of block {}", file_bytes_, number);
    const size_t had = bytes.size();
    if (to - from <= had) return {};
    bytes.resize(to - from);
    return file_->read(from + had, std::span<char>(bytes).subspan(had));
  };
  RETURN_IF_ERROR(read_to(end));
  uint64_t at = from;
  if (at == 0) {
    at = block_offsets_.front();
    RETURN_IF_ERROR(read_to(at));
    const auto header = decode_snapshot_header(ByteView(bytes).substr(0, at));
    if (!header) return std::unexpected(header.error());
  }
  while (at < end) {
    RETURN_IF_ERROR(read_to(at + kBlockHeaderBytes));
    const ByteView header = ByteView(bytes).substr(at - from, kBlockHeaderBytes);
    if (looks_like_footer(header)) {
      const auto footer = decode_snapshot_footer(header, checksum_seed_);
      if (!footer) return std::unexpected(footer.error());
      at += kSnapshotFooterBytes;
      if (at != file_bytes_) return fail(ErrorCode::kMalformed, "snapshot: extra bytes after the footer");
      break;
    }
    ASSIGN_OR_RETURN(const SnapshotBlock block, decode_block_header(header, number, checksum_seed_));
    at += kBlockHeaderBytes + block.stored_bytes;
    RETURN_IF_ERROR(read_to(at));
    const ByteView stored = ByteView(bytes).substr(at - from - block.stored_bytes, block.stored_bytes);
    RETURN_IF_ERROR(verify_block_checksum(block, stored, checksum_seed_));
    ++number;
    if (number == block_offsets_.size()) block_offsets_.push_back(at);
  }
  return bytes.substr(offset - from, end - offset);
}

// ---- Receiving ----

Result<std::unique_ptr<SnapshotReceiver>> SnapshotReceiver::begin(env::Disk& disk, ClusterId cluster,
                                                                  const SnapshotName& name) {
  RETURN_IF_ERROR(ensure_directory(disk));
  auto receiver = std::unique_ptr<SnapshotReceiver>(new SnapshotReceiver(disk, cluster, name));
  const std::string path = receiving_path(name);
  auto file = disk.open(path, {.mode = env::OpenMode::kWrite});
  if (!file && file.error().code != ErrorCode::kNotFound) return std::unexpected(std::move(file).error());
  if (file) {
    receiver->file_ = std::move(*file);
    // If a failed sync ended the previous process, the cache shows blocks that the disk does not have.
    ASSIGN_OR_RETURN(const uint64_t size, receiver->file_->size());
    receiver->file_->drop_cache(0, size);
    return receiver;
  }
  ASSIGN_OR_RETURN(receiver->file_, disk.open(path, {.mode = env::OpenMode::kCreate}));
  RETURN_IF_ERROR(disk.sync_directory(kSnapshotDirectory));
  RETURN_IF_ERROR(receiver->file_->sync());
  receiver->resume_finished_ = true;
  return receiver;
}

Result<bool> SnapshotReceiver::resume() {
  if (resume_finished_) return true;
  bool more = false;
  if (reader_ == nullptr) {
    if (auto reader = SnapshotReader::open_path(disk_, receiving_path(name_))) {
      REACHED(wal_snapshot_transfer_resumed);
      reader_ = std::move(*reader);
      offset_ = reader_->offset();
    }
  }
  if (reader_ != nullptr) {
    // Keep only complete, intact blocks. The footer is always received again.
    const auto verified = verify_next_blocks(*reader_, offset_);
    more = verified && *verified;
  }
  if (more) return false;
  reader_.reset();
  RETURN_IF_ERROR(file_->resize(offset_));
  RETURN_IF_ERROR(file_->sync());
  durable_offset_ = offset_;
  write_back_.begin_at(offset_);
  resume_finished_ = true;
  return true;
}

Status SnapshotReceiver::append(uint64_t offset, ByteView chunk) {
  ASSERT(resume_finished_);
  if (offset != offset_) return fail(ErrorCode::kOutOfRange, "a chunk at {}, expected at {}", offset, offset_);
  RETURN_IF_ERROR(file_->write(offset_, chunk));
  offset_ += chunk.size();
  RETURN_IF_ERROR(write_back_.on_written(*file_, offset_));
  if (offset_ - durable_offset_ >= kReceiveSyncBytes) {
    RETURN_IF_ERROR(file_->sync());
    durable_offset_ = offset_;
  }
  return {};
}

Status SnapshotReceiver::begin_check() {
  file_->drop_cache(0, offset_);  // so that reading it back tests the disk
  ASSIGN_OR_RETURN(reader_, SnapshotReader::open_path(disk_, receiving_path(name_)));
  if (reader_->header().cluster != cluster_) {
    return fail(ErrorCode::kForeign, "the snapshot belongs to cluster {}, not to cluster {}", reader_->header().cluster,
                cluster_);
  }
  if (reader_->header().group != name_.group || reader_->header().metadata.last != name_.last) {
    return fail(ErrorCode::kMalformed, "a snapshot of group {} at index {}, not the one asked for",
                reader_->header().group, reader_->header().metadata.last.index);
  }
  return {};
}

Result<bool> SnapshotReceiver::check() {
  ASSERT(resume_finished_);
  if (check_finished_) return true;
  if (durable_offset_ != offset_) {
    RETURN_IF_ERROR(file_->sync());
    durable_offset_ = offset_;
  }
  Result<bool> more = true;
  if (reader_ == nullptr) {
    if (Status begun = begin_check(); !begun) more = std::unexpected(std::move(begun).error());
  }
  uint64_t good_to = 0;
  if (more) more = verify_next_blocks(*reader_, good_to);
  if (!more) {
    const ErrorCode code = more.error().code;
    if (code == ErrorCode::kMalformed || code == ErrorCode::kForeign || code == ErrorCode::kVersion ||
        code == ErrorCode::kUnreadable) {
      REACHED(wal_snapshot_received_damaged);
      RETURN_IF_ERROR(abandon());
    }
    return std::unexpected(std::move(more).error());
  }
  if (*more) return false;
  reader_.reset();
  check_finished_ = true;
  return true;
}

Result<SnapshotName> SnapshotReceiver::finish() {
  ASSERT(check_finished_);
  file_.reset();
  RETURN_IF_ERROR(disk_.rename(receiving_path(name_), snapshot_path(name_)));
  RETURN_IF_ERROR(disk_.sync_directory(kSnapshotDirectory));
  return name_;
}

Status SnapshotReceiver::abandon() {
  reader_.reset();
  file_.reset();
  return remove_partial_file(disk_, receiving_path(name_));
}

}  // namespace conclave::wal
