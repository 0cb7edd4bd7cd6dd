#include "layers/worker_review.h"

#include <utility>

#include "layers/pool_records.h"
#include "layers/queue_records.h"

namespace conclave::layers {

void WorkerReview::begin() {
  next_ = kConsumerRecords;
}

void WorkerReview::work(Instant now, const keyspace::View& view, size_t records_max) {
  const bool are_consumers = next_.starts_with(kConsumerRecords);
  const std::string from = std::exchange(next_, are_consumers ? kWorkerRecords : std::string_view());
  size_t count = 0;
  view.scan_records(are_consumers ? kConsumerRecords : kWorkerRecords, from, records_max + 1,
                    [&](ByteView key, const keyspace::Record&) {
                      if (++count > records_max) {
                        next_ = key;
                        return false;
                      }
                      review(now, view, key);
                      return true;
                    });
}

void WorkerReview::review_session(Instant now, const keyspace::View& view, LeaseId lease) {
  view.scan_lease_records(lease, kConsumerRecords, SIZE_MAX, [&](ByteView key, const keyspace::Record&) {
    review(now, view, key);
    return true;
  });
}

void WorkerReview::review(Instant now, const keyspace::View& view, ByteView key) {
  if (key.starts_with(kWorkerRecords)) pools_.on_record(now, view, key);
  if (key.starts_with(kConsumerRecords)) queues_.on_record(view, key);
}

}  // namespace conclave::layers
