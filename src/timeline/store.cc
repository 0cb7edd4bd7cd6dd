#include "timeline/store.h"

#include <algorithm>
#include <array>
#include <tuple>
#include <utility>

#include <fmt/format.h>

#include "base/limits.h"

namespace conclave::timeline {
namespace {

// The first copy is written after each change. The second is written and synced seldom, and outlasts a power loss.
constexpr std::array<std::string_view, 2> kManifestNames = {"manifest-new", "manifest"};
constexpr int64_t kSyncIntervalMs = 30'000;
constexpr int64_t kReloadIntervalMs = 10'000;
// Nothing that this code writes is larger.
constexpr uint64_t kFileBytesMax = uint64_t{64} << 20;
// A whole segment is dropped at a time, so it is a small part of both limits.
constexpr uint64_t kSegmentsPerByteLimit = 64;
constexpr int64_t kSegmentsPerAgeLimit = 16;
constexpr uint64_t kSegmentBytesMax = uint64_t{4} << 20;

std::string path_of(std::string_view name) {
  return fmt::format("{}/{}", kTimelineDirectory, name);
}

std::string name_of_segment(uint64_t number) {
  return fmt::format("{:016x}", number);
}

uint64_t bytes_on_disk(const SegmentInfo& segment) {
  return (segment.bytes + kBlockBytes - 1) / kBlockBytes * kBlockBytes;
}

// Reads up to `count` bytes, or none if there is an error.
Status read_file(env::Disk& disk, std::string_view name, uint64_t offset, uint64_t count, std::string& out) {
  out.clear();
  ASSIGN_OR_RETURN(const auto file, disk.open(path_of(name), {}));
  ASSIGN_OR_RETURN(const uint64_t size, file->size());
  out.resize(std::min({count, size - std::min(size, offset), kFileBytesMax}));
  Status read = out.empty() ? Status() : file->read(offset, out);
  if (!read) out.clear();
  return read;
}

Result<std::unique_ptr<env::File>> open_to_write(env::Disk& disk, std::string_view name) {
  auto file = disk.open(path_of(name), {.mode = env::OpenMode::kWrite});
  if (file || file.error().code != ErrorCode::kNotFound) return file;
  std::ignore = disk.create_directory(kTimelineDirectory);
  return disk.open(path_of(name), {.mode = env::OpenMode::kCreate});
}

bool may_have_ended_in(const Gap& gap, StreamId stream, const Record& grant) {
  return (gap.stream == kAllStreams || gap.stream == stream) && gap.through.index > grant.begin.index;
}

// Returns false if the bytes are not a sequence of records.
template <class Visit>
bool for_each_record(ByteView records, Visit visit, Fields wanted = Fields::kAll) {
  Record record;
  for (ByteReader reader(records); !reader.rest().empty();) {
    const ByteView rest = reader.rest();
    if (!decode(reader, record, wanted)) return false;
    visit(record, rest.substr(0, rest.size() - reader.rest().size()));
  }
  return true;
}

// Returns the shortest run of whole records from the start that has at least `bytes`, or else all of them.
ByteView first_records(ByteView records, size_t bytes) {
  ByteReader reader(records);
  while (!reader.rest().empty() && records.size() - reader.rest().size() < bytes) reader.raw(reader.fixed<uint32_t>());
  return records.substr(0, records.size() - reader.rest().size());
}

}  // namespace

// ---- Opening ----

Status Store::check_manifests(env::Disk& disk) {
  const auto names = disk.list(kTimelineDirectory);
  if (!names) return names.error().code == ErrorCode::kNotFound ? Status() : std::unexpected(names.error());
  bool has_manifest = false;
  std::string bytes;
  for (const std::string_view name : kManifestNames) {
    if (std::ranges::find(*names, name) == names->end()) continue;
    RETURN_IF_ERROR(read_file(disk, name, 0, kFileBytesMax, bytes));
    has_manifest = true;
  }
  if (has_manifest || names->empty()) return {};
  return fail(ErrorCode::kNotFound, "{} is missing", path_of(kManifestNames[1]));
}

Store::Store(env::Disk& disk, const Limits& limits, uint64_t cluster, uint64_t generation)
    : disk_(disk), limits_(limits) {
  for (const std::string_view name : kManifestNames) {
    if (!read_file(disk_, name, 0, kFileBytesMax, buffer_)) continue;
    std::optional<Manifest> found = decode_manifest(buffer_);
    if (found && found->sequence > manifest_.sequence) manifest_ = std::move(*found);
  }
  if (manifest_.cluster != cluster || (generation != 0 && manifest_.generation != generation)) {
    manifest_ = {.sequence = manifest_.sequence, .cluster = cluster, .generation = generation};
  }
}

uint64_t Store::bytes() const {
  uint64_t total = 0;
  for (const SegmentInfo& segment : manifest_.segments) total += bytes_on_disk(segment);
  return total;
}

void Store::load() {
  std::set<std::string, std::less<>> known(kManifestNames.begin(), kManifestNames.end());
  for (SegmentInfo& segment : manifest_.segments) load_segment(segment);
  std::erase_if(manifest_.segments, [](const SegmentInfo& segment) { return segment.bytes == 0; });
  for (const SegmentInfo& segment : manifest_.segments) known.insert(name_of_segment(segment.number));
  for (const std::string& name : disk_.list(kTimelineDirectory).value_or(std::vector<std::string>())) {
    if (!known.contains(name)) std::ignore = disk_.remove(path_of(name));
  }
  std::string().swap(buffer_);
  // A crash must not leave segments without a manifest.
  if (manifest_.sequence == 0 && open_to_write(disk_, kManifestNames[1]))
    std::ignore = disk_.sync_directory(kTimelineDirectory);
}

void Store::load_unread_segments(int64_t now_ms) {
  if (unread_segments_.empty() || (now_ms >= loaded_at_ms_ && now_ms - loaded_at_ms_ < kReloadIntervalMs)) return;
  loaded_at_ms_ = now_ms;
  for (SegmentInfo& segment : manifest_.segments) {
    if (unread_segments_.contains(segment.number)) load_segment(segment);
  }
}

std::vector<Gap> Store::known_gaps() const {
  std::vector<Gap> gaps = manifest_.gaps;
  for (const SegmentInfo& segment : manifest_.segments) {
    if (!unread_segments_.contains(segment.number)) continue;
    add_gap(gaps,
            {.stream = segment.stream, .after = segment.after, .through = segment.through, .cause = GapCause::kDamage});
  }
  return gaps;
}

void Store::load_segment(SegmentInfo& segment) {
  if (!read_file(disk_, name_of_segment(segment.number), 0, segment.bytes, buffer_)) {
    unread_segments_.insert(segment.number);
    return;
  }
  const uint64_t expected_bytes = std::exchange(segment.bytes, 0);
  Mark intact = segment.after;
  while (const auto block = decode_block({segment.number, segment.bytes}, ByteView(buffer_).substr(segment.bytes))) {
    if (!index_block(segment, *block)) break;
    intact.index = block->after_index;
  }
  unread_segments_.erase(segment.number);
  if (segment.bytes == expected_bytes) return;
  add_gap(manifest_.gaps,
          {.stream = segment.stream, .after = intact, .through = segment.through, .cause = GapCause::kDamage});
  is_changed_ = true;
}

bool Store::index_block(SegmentInfo& segment, const Block& block) {
  std::vector<Chunk>& chunks = chunks_[segment.number];
  if (chunks.empty() || chunks.back().bytes() >= kChunkBytes) chunks.emplace_back(segment.bytes);
  Chunk& chunk = chunks.back();
  ByteView last_owner;
  const auto add = [&](const Record& record, ByteView bytes) {
    if (record.is_open()) {
      // By the time that a segment is read late, the recorder has listed the grants that still last.
      if (unread_segments_.contains(segment.number)) return;
      open_[record.id()] = {.stream = segment.stream, .record = std::string(bytes), .segment = segment.number};
      return;
    }
    if (!is_loaded_ && !open_.empty()) open_.erase(record.id());
    chunk.add(record, last_owner);
    segment.after.ms = std::min(segment.after.ms, record.begin.earliest_ms);
  };
  if (!for_each_record(block.body, add, Fields::kForIndex)) return false;
  chunk.add_block(block.bytes);
  segment.bytes += block.bytes;
  return true;
}

// ---- Writing ----

void Store::write(std::span<const Batch> batches, const Circumstances& circumstances) {
  if (!is_loaded_) load();
  is_loaded_ = true;
  load_unread_segments(circumstances.now_ms);
  if (manifest_.began_ms == 0) manifest_.began_ms = circumstances.now_ms;
  if (circumstances.generation != 0) manifest_.generation = circumstances.generation;
  make_room_on_disk(circumstances.free_bytes_min);
  for (const Batch& batch : batches) write_batch(batch, circumstances.now_ms);
  manifest_.last.ms = circumstances.current_ms;
  enforce_limits(circumstances);
  save_manifest(circumstances);
}

void Store::write_batch(const Batch& batch, int64_t now_ms) {
  add_gap(manifest_.gaps, {.after = manifest_.last, .through = batch.after, .cause = batch.cause_of_gap});
  for (const Gap& gap : batch.gaps) add_gap(manifest_.gaps, gap);
  for (const auto& [stream, records] : batch.brief) append(stream, records, batch, now_ms);
  std::map<StreamId, std::string> out;
  for (const auto& [stream, records] : batch.ended) end_open_grants(stream, records, out);
  update_open_grants(batch, out);
  for (const auto& [stream, records] : out) append(stream, records, batch, now_ms);
  is_changed_ = is_changed_ || !out.empty() || batch.through.index > manifest_.last.index;
  manifest_.last.index = std::max(manifest_.last.index, batch.through.index);
}

// After a restart or a gap, only this store knows when a grant began, and in which stream. The name may belong to
// another namespace by now. If the end went there and was lost, no gap of the grant's own stream would explain it.
void Store::end_open_grants(StreamId stream, ByteView records, std::map<StreamId, std::string>& out) {
  std::string& own = out[stream];
  if (open_.empty()) {
    own += records;
    return;
  }
  own.reserve(own.size() + records.size());
  for_each_record(records, [&](Record& record, ByteView bytes) {
    const auto known = open_.extract(record.id());
    if (known.empty()) {
      own += bytes;
      return;
    }
    record.improve_begin(decoded(known.mapped().record));
    encode(record, out[known.mapped().stream]);
  });
}

void Store::update_open_grants(const Batch& batch, std::map<StreamId, std::string>& out) {
  std::set<uint64_t> listed;
  for (const auto& [stream, records] : batch.opened) {
    for_each_record(records, [&](const Record& record, ByteView bytes) {
      if (batch.lists_all_open) listed.insert(record.id());
      const auto [at, is_new] =
          open_.try_emplace(record.id(), OpenGrant{.stream = stream, .record = std::string(bytes)});
      if (is_new && has_room_) out[stream] += bytes;
      has_unsaved_grants_ = has_unsaved_grants_ || (is_new && !has_room_);
    });
  }
  if (batch.lists_all_open) end_unlisted_grants(batch, listed, out);
  has_list_of_open_ = has_list_of_open_ || batch.lists_all_open;
  if (!has_room_ || !std::exchange(has_unsaved_grants_, false)) return;
  // Open grants whose segment was dropped are written again. They get at most a quarter of the limit, or they would
  // keep pushing each other out.
  uint64_t room = limits_.bytes_max / 4;
  for (const auto& [id, grant] : open_) {
    if (grant.segment != 0 || grant.record.size() > room) continue;
    room -= grant.record.size();
    out[grant.stream] += grant.record;
  }
}

void Store::end_unlisted_grants(const Batch& batch, const std::set<uint64_t>& listed,
                                std::map<StreamId, std::string>& out) {
  const std::vector<Gap> gaps = known_gaps();
  std::erase_if(open_, [&](const auto& entry) {
    if (listed.contains(entry.first)) return false;
    const OpenGrant& grant = entry.second;
    Record record = decoded(grant.record);
    // It ended in one of the gaps since its start.
    Mark held = manifest_.last;
    for (const Gap& gap : gaps) {
      if (may_have_ended_in(gap, grant.stream, record)) {
        held = {std::min(held.index, gap.after.index), std::min(held.ms, gap.after.ms)};
      }
    }
    record.cause = Cause::kUnknown;
    record.lost_after = std::max(held.index, record.begin.index);
    record.end = {.index = std::max(batch.after.index, record.begin.index),
                  .earliest_ms = std::max(held.ms, record.begin.earliest_ms)};
    record.end.latest_ms = std::max(batch.after.ms, record.end.earliest_ms);
    encode(record, out[grant.stream]);
    return true;
  });
}

void Store::append(StreamId stream, ByteView records, const Batch& batch, int64_t now_ms) {
  const size_t block_bytes = std::clamp<uint64_t>(limits_.bytes_max / kSegmentsPerByteLimit, 1, kChunkBytes);
  while (!records.empty() && has_room_) {
    const ByteView part = first_records(records, block_bytes);
    if (!append_block(stream, part, batch, now_ms)) {
      appending_.erase(stream);
      break;
    }
    records.remove_prefix(part.size());
  }
  Gap gap{.stream = stream, .after = {UINT64_MAX, INT64_MAX}, .through = batch.through, .cause = GapCause::kDisk};
  for_each_record(records, [&](const Record& record, ByteView) {
    if (record.is_open()) {
      has_unsaved_grants_ = true;
      return;
    }
    // The gap begins where the batch does, so that those of consecutive batches join.
    gap.after = {std::min({gap.after.index, batch.after.index, record.end.index - 1}),
                 std::min(gap.after.ms, record.begin.earliest_ms)};
  });
  add_gap(manifest_.gaps, gap);
}

bool Store::append_block(StreamId stream, ByteView records, const Batch& batch, int64_t now_ms) {
  Appending& appending = appending_[stream];
  std::vector<SegmentInfo>& segments = manifest_.segments;
  auto segment = std::ranges::lower_bound(segments, appending.segment, {}, &SegmentInfo::number);
  const int64_t age_ms = to_milliseconds(limits_.age_max);
  const bool is_new = segment == segments.end() || segment->number != appending.segment ||
                      segment->bytes >= std::min(limits_.bytes_max / kSegmentsPerByteLimit, kSegmentBytesMax) ||
                      (age_ms != 0 && now_ms - appending.since_ms > age_ms / kSegmentsPerAgeLimit);
  if (is_new) appending = {.segment = manifest_.next_segment++, .since_ms = now_ms};
  const BlockAddress address{.segment = appending.segment, .offset = is_new ? 0 : segment->bytes};
  // A grant that ended in a gap is dated to the last entry before the batch, so the block must cover that entry too.
  const uint64_t after_index = batch.after.index - (batch.lists_all_open && batch.after.index > 0 ? 1 : 0);
  const std::string block = encode_block(address, after_index, records);
  const std::string name = name_of_segment(address.segment);
  const auto file = open_to_write(disk_, name);
  if (!file || !(*file)->write(address.offset, block)) {
    if (is_new) std::ignore = disk_.remove(path_of(name));
    return false;
  }
  // Otherwise the next sync would have much to write, and the log's writes would wait behind it.
  if (block.size() >= kChunkBytes) std::ignore = (*file)->write_back(address.offset, block.size());
  unsynced_segments_.insert(address.segment);
  if (is_new) {
    segments.push_back({.number = address.segment, .stream = stream, .after = {after_index, batch.through.ms}});
    segment = std::prev(segments.end());
  }
  segment->through = {batch.through.index, std::max(segment->through.ms, batch.through.ms)};
  return index_block(*segment, {.after_index = after_index, .body = records, .bytes = block.size()});
}

// ---- Limits ----

void Store::make_room_on_disk(uint64_t free_bytes_min) {
  const uint64_t free = disk_.free_bytes().value_or(UINT64_MAX);
  has_room_ = free >= free_bytes_min;
  if (has_room_) return;
  // A file system may show the room that a deletion has freed only later.
  const uint64_t before = bytes();
  const auto is_enough = [&] { return free + (before - bytes()) >= free_bytes_min; };
  while (!manifest_.segments.empty() && !is_enough()) drop_from_largest_stream(GapCause::kDisk);
  has_room_ = is_enough();
}

void Store::enforce_limits(const Circumstances& circumstances) {
  const int64_t now_ms = circumstances.now_ms;
  const int64_t age_ms = circumstances.is_clock_steady ? to_milliseconds(limits_.age_max) : 0;
  for (size_t at = manifest_.segments.size(); age_ms != 0 && at-- > 0;) {
    const Mark through = manifest_.segments[at].through;
    // This gap covers all streams, so it absorbs the old gaps of deleted namespaces.
    if (through.ms < now_ms - age_ms) drop_segment(at, {.through = through, .cause = GapCause::kAge});
  }
  while (bytes() > limits_.bytes_max) drop_from_largest_stream(GapCause::kSize);
}

// Drops the oldest segment of the larger stream of the namespace that has the most.
void Store::drop_from_largest_stream(GapCause cause) {
  std::map<StreamId, uint64_t> bytes_by_stream;
  std::map<uint64_t, uint64_t> bytes_by_owner;  // the two streams of a namespace differ only in the lowest bit
  for (const SegmentInfo& segment : manifest_.segments) {
    bytes_by_stream[segment.stream] += bytes_on_disk(segment);
    bytes_by_owner[segment.stream / 2] += bytes_on_disk(segment);
  }
  const StreamId stream = std::ranges::max_element(bytes_by_stream, {}, [&](const auto& entry) {
                            return std::pair(bytes_by_owner[entry.first / 2], entry.second);
                          })->first;
  const auto oldest = std::ranges::find(manifest_.segments, stream, &SegmentInfo::stream);
  drop_segment(static_cast<size_t>(oldest - manifest_.segments.begin()),
               {.stream = stream, .through = oldest->through, .cause = cause});
}

void Store::drop_segment(size_t position, const Gap& gap) {
  const uint64_t number = manifest_.segments[position].number;
  add_gap(manifest_.gaps, gap);
  manifest_.segments.erase(manifest_.segments.begin() + static_cast<ptrdiff_t>(position));
  chunks_.erase(number);
  unread_segments_.erase(number);
  unsynced_segments_.erase(number);
  std::ignore = disk_.remove(path_of(name_of_segment(number)));
  for (auto& [id, grant] : open_) {
    if (grant.segment != number) continue;
    grant.segment = 0;
    has_unsaved_grants_ = true;
  }
  is_changed_ = true;
}

// Errors are ignored, because an older or a missing manifest only causes a gap.
void Store::save_manifest(const Circumstances& circumstances) {
  needs_sync_ = needs_sync_ || is_changed_;
  const bool is_sync_due =
      circumstances.now_ms - synced_at_ms_ >= kSyncIntervalMs || circumstances.now_ms < synced_at_ms_;
  const bool syncs = circumstances.is_closing || (needs_sync_ && is_sync_due);
  if (!std::exchange(is_changed_, false) && !syncs) return;
  if (syncs) {
    for (const uint64_t number : std::exchange(unsynced_segments_, {})) {
      const auto file = disk_.open(path_of(name_of_segment(number)), {.mode = env::OpenMode::kWrite});
      if (file) std::ignore = (*file)->sync();
    }
    synced_at_ms_ = circumstances.now_ms;
    needs_sync_ = false;
  }
  ++manifest_.sequence;
  const auto file = open_to_write(disk_, kManifestNames.at(syncs ? 1 : 0));
  if (!file || !(*file)->write(0, encode(manifest_)) || !syncs) return;
  std::ignore = (*file)->sync();
  std::ignore = disk_.sync_directory(kTimelineDirectory);
}

// ---- Queries ----

class Store::Page {
 public:
  explicit Page(const Query& query) : query_(query) {}

  // Returns whether no record of these entries can be on the page any more.
  [[nodiscard]] bool excludes(uint64_t first_index, uint64_t last_index) const {
    if (!is_full()) return false;
    return query_.is_oldest_first ? first_index > records_.rbegin()->first.index
                                  : last_index < records_.begin()->first.index;
  }

  void offer(Record record) {
    if (record.begin.index > query_.as_of) return;
    if (record.end.index > query_.as_of) {
      record.cause = Cause::kNone;
      record.by = record.detail = {};
    }
    if (!query_.matches(record)) return;
    const RecordPosition position = record.position();
    if (position <= query_.after || position >= query_.before || excludes(position.index, position.index)) return;
    records_.try_emplace(position, encode(record));
    if (records_.size() > query_.limit + 1) drop_last();
  }

  void fill(Answer& answer) {
    answer.has_more = is_full();
    if (answer.has_more) drop_last();
    for (auto& [position, record] : records_) answer.records.push_back(std::move(record));
    if (!query_.is_oldest_first) std::ranges::reverse(answer.records);
  }

 private:
  // One record beyond the limit shows that there are more.
  [[nodiscard]] bool is_full() const { return records_.size() > query_.limit; }
  void drop_last() { records_.erase(query_.is_oldest_first ? std::prev(records_.end()) : records_.begin()); }

  const Query& query_;
  std::map<RecordPosition, std::string> records_;
};

Answer Store::query(Query query) {
  if (query.as_of == 0) query.as_of = manifest_.last.index;
  Answer answer{.gaps = gaps_for(query), .as_of = query.as_of, .began_ms = manifest_.began_ms};
  Page page(query);
  // Until the log has been replayed, nothing shows that a grant has outlasted a gap.
  const std::vector<Gap> doubts = has_list_of_open_ ? std::vector<Gap>() : known_gaps();
  for (const auto& [id, grant] : open_) {
    if (!query.may_read(grant.stream)) continue;
    const Record record = decoded(grant.record);
    const auto hides_end = [&record, stream = grant.stream](const Gap& gap) {
      return may_have_ended_in(gap, stream, record);
    };
    if (std::ranges::none_of(doubts, hides_end)) page.offer(record);
  }

  using Source = std::pair<const SegmentInfo*, const Chunk*>;
  std::vector<Source> sources;
  for (const SegmentInfo& segment : manifest_.segments) {
    if (!query.may_read(segment.stream)) continue;
    for (const Chunk& chunk : chunks_[segment.number]) {
      if (chunk.may_match(query)) sources.emplace_back(&segment, &chunk);
    }
  }
  std::ranges::sort(sources, {}, [&query](const Source& source) {
    return query.is_oldest_first ? source.second->first_index() : ~source.second->last_index();
  });
  for (const auto& [segment, chunk] : sources) {
    if (chunk->last_index() <= query.as_of && page.excludes(chunk->first_index(), chunk->last_index())) continue;
    if (!scan(*segment, *chunk, query, page)) add_gap(answer.gaps, chunk->gap(segment->stream));
  }
  page.fill(answer);
  return answer;
}

bool Store::scan(const SegmentInfo& segment, const Chunk& chunk, const Query& query, Page& page) {
  if (!read_file(disk_, name_of_segment(segment.number), chunk.offset(), chunk.bytes(), buffer_)) return false;
  for (size_t at = 0; at < chunk.bytes();) {
    const auto block = decode_block({segment.number, chunk.offset() + at}, ByteView(buffer_).substr(at));
    if (!block) return false;
    at += block->bytes;
    Record record;
    for (ByteReader reader(block->body); !reader.rest().empty();) {
      ByteReader own = reader;
      // Searching the bytes takes a fraction of the time of decoding them.
      if (!reader.raw(reader.fixed<uint32_t>()).contains(query.name)) continue;
      if (!decode(own, record)) return false;
      if (!record.is_open()) page.offer(record);
    }
  }
  return true;
}

std::vector<Gap> Store::gaps_for(const Query& query) const {
  // The names of a namespace were in "default" only before its own streams began.
  Mark listed_since{UINT64_MAX, INT64_MAX};
  for (const uint64_t id : query.namespaces) {
    const auto first = std::ranges::find_if(manifest_.segments, [id](const SegmentInfo& segment) {
      return segment.stream > kClusterStream && namespace_of(segment.stream) == id;
    });
    if (first != manifest_.segments.end() && query.namespaces.size() == 1) listed_since = first->after;
  }
  std::vector<Gap> gaps;
  for (Gap gap : known_gaps()) {
    if (!query.wants_kinds_of(gap.stream)) continue;
    if (!query.lists_namespace_of(gap.stream)) {
      if (namespace_of(gap.stream) != 0 || gap.after.index >= listed_since.index) continue;
      if (listed_since.index < gap.through.index) gap.through = listed_since;
    }
    gaps.push_back(gap);
  }
  add_gap(gaps, {.after = manifest_.last, .through = {query.as_of, INT64_MAX}, .cause = GapCause::kBehind});
  return gaps;
}

}  // namespace conclave::timeline
