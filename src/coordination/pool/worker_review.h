// After permissions change, makes pools and queues reread their workers' records, a batch per turn of the event loop.
// The leader assigns nothing until this review is done, so a worker that lost its permission gets no new work.
#pragma once

#include <cstddef>
#include <string>

#include "base/time.h"
#include "coordination/pool/pools.h"
#include "coordination/queue/queues.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class WorkerReview {
 public:
  WorkerReview(Pools& pools, Queues& queues) : pools_(pools), queues_(queues) {}

  void begin();
  [[nodiscard]] bool is_running() const { return !next_record_key_.empty(); }
  void work(Instant now, const keyspace::View& view, size_t records_max);
  // Reviews one session immediately. Call this when a session that had no user has been assigned one.
  void review_session(Instant now, const keyspace::View& view, LeaseId lease);

 private:
  void review_record(Instant now, const keyspace::View& view, ByteView key);

  Pools& pools_;
  Queues& queues_;
  std::string next_record_key_;  // the next record to review; consumer records come before worker records
};

}  // namespace conclave::coordination
