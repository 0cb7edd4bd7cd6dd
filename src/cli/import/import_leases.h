// ImportLeases copies the source's leases to the destination, with the same ids and TTLs. The leases' owners still
// renew them only at the source, so a thread renews the copies until this object is destroyed.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <map>
#include <mutex>
#include <set>
#include <thread>
#include <vector>

#include "cli/import/import_connection.h"

namespace conclave::cli {

class ImportLeases {
 public:
  ImportLeases(ImportConnection& source, ImportConnection& destination);
  ImportLeases(const ImportLeases&) = delete;
  ImportLeases& operator=(const ImportLeases&) = delete;
  ~ImportLeases();

  // Grants each lease in `ids` at the destination, unless it has been copied already.
  [[nodiscard]] Outcome<> copy(const std::set<int64_t>& ids);
  // Copies all new leases, and notes which have ended at the source.
  [[nodiscard]] Outcome<> refresh_from_source();
  // Revokes the copies of leases that have ended at the source. Revoking deletes keys, so call it only after copying
  // all changes up to the end of those leases.
  [[nodiscard]] Outcome<> revoke_ended();
  // Revokes all leases at the destination, to clean up after an earlier import.
  [[nodiscard]] Outcome<> revoke_all();
  // Renews every copied lease, so that its owner has a full TTL in which to move to the destination.
  [[nodiscard]] Outcome<> renew_all();
  // Fails with kLost if a copied lease has expired since the last check, because its keys were deleted with it.
  [[nodiscard]] Outcome<> check_none_expired();
  [[nodiscard]] size_t count();

 private:
  struct CopiedLease {
    Duration ttl;
    Instant renew_at;
  };
  // Maps each lease to its TTL at the source in seconds, or to zero if it has ended.
  [[nodiscard]] Outcome<std::map<int64_t, int64_t>> ttls_at_source(const std::vector<int64_t>& ids);
  [[nodiscard]] Outcome<> revoke(const std::set<int64_t>& ids);
  [[nodiscard]] std::vector<int64_t> leases_due_by(Instant time);
  void record_renewals(const std::vector<int64_t>& ids, const std::vector<Answer>& answers, Instant sent);
  void keep_alive(std::vector<Endpoint> endpoints);

  ImportConnection& source_;
  ImportConnection& destination_;
  std::set<int64_t> ended_at_source_;

  std::mutex mutex_;  // guards copies_, has_expired_copy_ and is_stopping_
  std::map<int64_t, CopiedLease> copies_;
  bool has_expired_copy_ = false;
  bool is_stopping_ = false;
  std::condition_variable stopping_;
  std::thread renewal_thread_;
};

}  // namespace conclave::cli
