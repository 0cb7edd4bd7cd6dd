#include "coordination/work/worker_review.h"

#include <utility>

#include "coordination/common/recipe.h"
#include "coordination/work/pool_records.h"
#include "keyspace/tables/clearance.h"

namespace conclave::coordination {

WorkerPermissionCheck permission_check_of(SessionsBackend& backend) {
  return [&backend](LeaseId lease, ByteView name) { return backend.may_work(session_of(lease), name); };
}

void WorkerReview::work(Instant now, const keyspace::View& view, size_t records_max) {
  const std::string from = std::exchange(next_record_key_, {});
  size_t count = 0;
  view.scan_records(prefix_, from, records_max + 1, [&](ByteView key, const keyspace::Record&) {
    if (++count > records_max) {
      next_record_key_ = key;
      return false;
    }
    reread_(now, view, key);
    return true;
  });
}

void WorkerReview::on_record(Instant now, const keyspace::View& view, ByteView key) {
  std::optional<LeaseId> lease = parse_away_record_key(key);
  if (key.starts_with(keyspace::kSessionUserRecordPrefix)) {
    if (const keyspace::Record* const user = view.system_record(key)) lease = user->lease;
  }
  if (!lease) return;
  view.scan_lease_records(*lease, prefix_, SIZE_MAX, [&](ByteView worker, const keyspace::Record&) {
    if (!worker.starts_with(prefix_)) return false;
    reread_(now, view, worker);
    return true;
  });
}

}  // namespace conclave::coordination
