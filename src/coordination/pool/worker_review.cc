#include "coordination/pool/worker_review.h"

#include <utility>

#include "coordination/pool/pool_records.h"
#include "coordination/queue/queue_records.h"

namespace conclave::coordination {

void WorkerReview::begin() {
  next_record_key_ = kConsumerRecordPrefix;
}

void WorkerReview::work(Instant now, const keyspace::View& view, size_t records_max) {
  const bool are_consumers = next_record_key_.starts_with(kConsumerRecordPrefix);
  const std::string from = std::exchange(next_record_key_, are_consumers ? kWorkerRecordPrefix : std::string_view());
  size_t count = 0;
  view.scan_records(are_consumers ? kConsumerRecordPrefix : kWorkerRecordPrefix, from, records_max + 1,
                    [&](ByteView key, const keyspace::Record&) {
                      if (++count > records_max) {
                        next_record_key_ = key;
                        return false;
                      }
                      review_record(now, view, key);
                      return true;
                    });
}

void WorkerReview::review_session(Instant now, const keyspace::View& view, LeaseId lease) {
  view.scan_lease_records(lease, kConsumerRecordPrefix, SIZE_MAX, [&](ByteView key, const keyspace::Record&) {
    review_record(now, view, key);
    return true;
  });
}

void WorkerReview::review_record(Instant now, const keyspace::View& view, ByteView key) {
  if (key.starts_with(kWorkerRecordPrefix)) pools_.on_record(now, view, key);
  if (key.starts_with(kConsumerRecordPrefix)) queues_.on_record(view, key);
}

}  // namespace conclave::coordination
