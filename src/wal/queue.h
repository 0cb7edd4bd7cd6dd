// Group commit for the log: batches that arrive during one write are combined into the next. A batch is reported as
// durable only when the earlier batches of its group are durable too.
#pragma once

#include <cstdint>
#include <deque>
#include <vector>

#include "base/types.h"
#include "env/clock.h"
#include "wal/batch.h"
#include "wal/gauges.h"
#include "wal/log.h"

namespace conclave::wal {

// Identifies a batch in the queue's completion reports.
struct BatchId {
  GroupId group;
  WriteSequence sequence;
  friend bool operator==(const BatchId&, const BatchId&) = default;
};

// The queue is used only on the log's thread. It has no size limit of its own; callers watch bytes().
class Queue {
 public:
  // The size limit of a combined write. Writing 1 MiB delays the following writes by about half a millisecond.
  static constexpr size_t kWriteBytesMax = size_t{1} << 20;

  // Combined writes are also limited to half a segment, which leaves room for their metadata. The caller must make sure
  // that a single batch fits into a segment.
  explicit Queue(uint64_t segment_bytes = kSegmentBytesDefault)
      : write_bytes_max_(std::min<uint64_t>(kWriteBytesMax, segment_bytes / 2)) {}

  // Moves the content out of `batch`. An empty batch completes with the next flush().
  void push(Batch& batch, BatchId batch_id);
  [[nodiscard]] bool empty() const { return writes_.empty(); }
  [[nodiscard]] size_t bytes() const { return bytes_; }

  // Makes the group's queued batches urgent, so that they may use the reserved disk space.
  void allow_reserved_space(GroupId group);

  // Writes the queued batches and appends their ids to `done`. On kNoSpace, only urgent batches are written, unless an
  // earlier batch of their group is blocked, and the rest stay queued. Other errors are as in Log::write(). `gauge` may
  // be null.
  [[nodiscard]] Status flush(Log& log, std::vector<BatchId>& done, env::Clock& clock, WriteGauge* gauge);

 private:
  // Describes one of the batches in a combined write.
  struct QueuedBatch {
    BatchId batch_id;
    size_t operations = 0;
    size_t bytes = 0;
    Urgency urgency = Urgency::kNormal;
  };
  // A combined write. It is assembled during push(), so that flush() need not copy anything.
  struct CombinedWrite {
    Batch batch;
    std::vector<QueuedBatch> parts;
  };
  void add(Batch& batch, const QueuedBatch& part);
  static Status write(const Batch& batch, Log& log, env::Clock& clock, WriteGauge* gauge);
  Status flush_urgent(Log& log, std::vector<BatchId>& done, env::Clock& clock, WriteGauge* gauge);

  size_t write_bytes_max_;
  std::deque<CombinedWrite> writes_;
  size_t bytes_ = 0;
  CombinedWrite reusable_write_;  // a finished write, kept to reuse its memory
};

}  // namespace conclave::wal
