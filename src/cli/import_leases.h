// ImportLeases gives the destination the source's leases, with their ids and TTLs. Their clients still renew them at
// the source, so a thread renews the copies until this object is destroyed.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <map>
#include <mutex>
#include <set>
#include <thread>
#include <vector>

#include "cli/import_link.h"

namespace conclave::cli {

class ImportLeases {
 public:
  ImportLeases(ImportConnection& source, ImportConnection& destination);
  ImportLeases(const ImportLeases&) = delete;
  ImportLeases& operator=(const ImportLeases&) = delete;
  ~ImportLeases();

  // Copies those of the leases that the destination lacks.
  [[nodiscard]] Outcome<> copy(const std::set<int64_t>& ids);
  // Copies all new leases, and notes which have ended at the source.
  [[nodiscard]] Outcome<> refresh_from_source();
  // Revokes those. Call it only when all changes up to their end are copied, because revoking deletes keys.
  [[nodiscard]] Outcome<> revoke_ended();
  // Revokes what an earlier import has left.
  [[nodiscard]] Outcome<> revoke_all();
  // Gives every lease its full TTL, in which its client must arrive.
  [[nodiscard]] Outcome<> renew_all();
  // Fails with kLost if a copy has expired since the last check, because its keys are gone with it.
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

  std::mutex mutex_;  // guards the next three
  std::map<int64_t, CopiedLease> copies_;
  bool has_expired_copy_ = false;
  bool is_stopping_ = false;
  std::condition_variable stopping_;
  std::thread renewal_thread_;
};

}  // namespace conclave::cli
