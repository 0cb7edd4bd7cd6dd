// Makes pools and queues read the records of their workers again after access rights changed, some in each turn. The
// leader hands out nothing until the review is done, so a worker that lost its right gets nothing new.
#pragma once

#include <cstddef>
#include <string>

#include "base/time.h"
#include "keyspace/interface.h"
#include "layers/pools.h"
#include "layers/queues.h"

namespace conclave::layers {

class WorkerReview {
 public:
  WorkerReview(Pools& pools, Queues& queues) : pools_(pools), queues_(queues) {}

  void begin();
  [[nodiscard]] bool is_running() const { return !next_record_key_.empty(); }
  void work(Instant now, const keyspace::View& view, size_t records_max);
  // Reviews one session at once, because it has just got a user.
  void review_session(Instant now, const keyspace::View& view, LeaseId lease);

 private:
  void review_record(Instant now, const keyspace::View& view, ByteView key);

  Pools& pools_;
  Queues& queues_;
  std::string next_record_key_;  // the next record to review; consumer records come before worker records
};

}  // namespace conclave::layers
