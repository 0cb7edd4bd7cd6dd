// Keeps the timeline in the folder `timeline` of the data directory, within its limits, and answers queries from it. A
// disk error never reaches the caller: whatever cannot be written or read becomes a gap. Calls block, so the server
// makes them on a thread of their own, one at a time.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <span>
#include <string>
#include <unordered_map>
#include <vector>

#include "base/time.h"
#include "env/disk.h"
#include "timeline/batch.h"
#include "timeline/limits.h"
#include "timeline/manifest.h"
#include "timeline/query.h"
#include "timeline/segment.h"

namespace conclave::timeline {

inline constexpr std::string_view kTimelineDirectory = "timeline";

class Store {
 public:
  // The server's state at the time of a write.
  struct Circumstances {
    int64_t now_ms = 0;
    // No entry after those of the batches was committed before this time.
    int64_t current_ms = 0;
    uint64_t generation = 0;
    uint64_t free_bytes_min = 0;  // the room that the log and the snapshots may need
    bool is_closing = false;
    bool is_clock_steady = true;  // Otherwise nothing is deleted for its age (steady_wall_clock.h).
  };

  // Fails if a manifest cannot be read, or if there are segments and no manifest. A Store must then wait, because it
  // deletes the files that its manifest does not list.
  [[nodiscard]] static Status check_manifests(env::Disk& disk);
  // Reads only the manifest. The timeline of another cluster or generation is discarded. Generation zero is unknown.
  Store(env::Disk& disk, const Limits& limits, uint64_t cluster, uint64_t generation);

  // Returns the last entry that the timeline covers, and a time before which no later one was committed.
  [[nodiscard]] Mark last() const { return manifest_.last; }
  [[nodiscard]] uint64_t bytes() const;

  // Call this first, and then regularly, even without batches, so that the limits are kept.
  void write(std::span<const Batch> batches, const Circumstances& circumstances);
  [[nodiscard]] Answer query(Query query);

 private:
  struct OpenGrant {
    StreamId stream = kAllStreams;
    std::string record;
    uint64_t segment = 0;  // zero while it is in no file
  };
  // Collects the records that are nearest to the start of a query's order.
  class Page;

  void load();
  void load_segment(SegmentInfo& segment);
  void load_unread_segments(int64_t now_ms);
  // Returns the manifest's gaps, and one for each unread segment.
  [[nodiscard]] std::vector<Gap> known_gaps() const;
  // Returns false if the block is not a sequence of records.
  bool index_block(SegmentInfo& segment, const Block& block);

  void write_batch(const Batch& batch, int64_t now_ms);
  void end_open_grants(StreamId stream, ByteView records, std::map<StreamId, std::string>& out);
  void update_open_grants(const Batch& batch, std::map<StreamId, std::string>& out);
  void end_unlisted_grants(const Batch& batch, const std::set<uint64_t>& listed, std::map<StreamId, std::string>& out);
  void append(StreamId stream, ByteView records, const Batch& batch, int64_t now_ms);
  [[nodiscard]] bool append_block(StreamId stream, ByteView records, const Batch& batch, int64_t now_ms);

  void make_room_on_disk(uint64_t free_bytes_min);
  void enforce_limits(const Circumstances& circumstances);
  void drop_from_largest_stream(GapCause cause);
  void drop_segment(size_t position, const Gap& gap);
  void save_manifest(const Circumstances& circumstances);

  // Returns false if the chunk is damaged.
  [[nodiscard]] bool scan(const SegmentInfo& segment, const Chunk& chunk, const Query& query, Page& page);
  [[nodiscard]] std::vector<Gap> gaps_for(const Query& query) const;

  struct Appending {
    uint64_t segment = 0;
    int64_t since_ms = 0;
  };

  env::Disk& disk_;
  const Limits limits_;
  Manifest manifest_;
  std::map<uint64_t, std::vector<Chunk>> chunks_;  // by segment
  // A segment from before a restart is never continued.
  std::map<StreamId, Appending> appending_;
  // The grants that last, by id. A query takes them from here, and only the ended records from the files.
  std::unordered_map<uint64_t, OpenGrant> open_;
  bool has_list_of_open_ = false;  // the recorder has said, since the start, which of them really last
  bool has_unsaved_grants_ = false;
  bool is_loaded_ = false;
  std::set<uint64_t> unread_segments_;  // absent or unreadable so far; they stay in the manifest
  int64_t loaded_at_ms_ = 0;
  bool has_room_ = true;
  bool is_changed_ = false;  // since the manifest was last written
  bool needs_sync_ = false;
  std::set<uint64_t> unsynced_segments_;
  int64_t synced_at_ms_ = 0;
  std::string buffer_;
};

}  // namespace conclave::timeline
