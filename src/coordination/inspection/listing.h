// Read-only queries that describe and list locks, elections and sessions. Scans run in steps, and entries may be
// applied between steps, so a result is not a consistent snapshot.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "conclave/v1/election.pb.h"
#include "conclave/v1/lock.pb.h"
#include "conclave/v1/session.pb.h"
#include "coordination/claims/candidate.h"
#include "coordination/claims/holders.h"
#include "coordination/claims/shared_lock_queue.h"
#include "coordination/common/claim_record.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// A description lists at most this many waiters individually.
inline constexpr size_t kListedWaitersMax = 100;
// These limit the size of one page of results.
inline constexpr uint32_t kListedNamesMax = 1000;
inline constexpr uint32_t kDefaultPageSize = 100;
inline constexpr uint32_t kListedSessionsMax = 1000;
// A session's description lists at most this many claims.
inline constexpr size_t kListedClaimsMax = 1000;

// ---- Describing one lock or election ----

// Scans the owner and the waiters of one lock or election.
class ClaimScan {
 public:
  explicit ClaimScan(ByteView name);
  // Scans up to `keys_max` keys. Returns true when the scan is complete and its result can be read.
  bool step(const keyspace::View& view, size_t keys_max);
  [[nodiscard]] v1::LockDescription lock(const keyspace::View& view) const;
  // The result does not include candidates; CandidateScan adds them.
  [[nodiscard]] v1::ElectionDescription election(const keyspace::View& view) const;

 private:
  [[nodiscard]] int64_t waiter_count(const std::optional<keyspace::KeyValue>& owner) const;
  void describe_shared(const keyspace::View& view, v1::LockDescription& out) const;

  std::string name_;
  std::string prefix_;
  std::string scan_from_;
  // Holds the owner and the oldest kListedWaitersMax waiters.
  std::set<std::pair<Revision, std::string>> oldest_claims_;
  int64_t count_ = 0;
  // A shared lock needs all of its claims to determine the holders. Null for an exclusive lock.
  std::unique_ptr<SharedLockQueue> shared_queue_;
};

// Scans the candidates of one election.
class CandidateScan {
 public:
  explicit CandidateScan(ByteView name);
  bool step(const keyspace::View& view, size_t records_max);
  void describe(const keyspace::View& view, v1::ElectionDescription& out) const;
  [[nodiscard]] int64_t count() const { return count_; }

 private:
  std::string name_;
  std::string prefix_;
  std::string scan_from_;
  std::set<Candidate> best_candidates_;
  int64_t count_ = 0;
};

// ---- Listing locks and elections ----

// Lists, in order, the locks or elections whose names start with `prefix` and sort after `after`. A name is listed if
// it has a claim or, for an election, a candidate.
class NameScan {
 public:
  enum class NameKind : uint8_t { kLocks, kElections };
  struct Options {
    NameKind name_kind = NameKind::kLocks;
    std::string prefix;
    std::string after;
    size_t count = kDefaultPageSize;
  };
  explicit NameScan(Options options);
  bool step(const keyspace::View& view, size_t keys_max);
  struct FoundName {
    std::string name;
    int64_t claims = 0;
  };
  [[nodiscard]] std::vector<FoundName> found() const;
  [[nodiscard]] bool has_more() const { return claim_counts_by_name_.size() > options_.count; }

 private:
  void add(std::string name, int64_t claims);
  void scan_candidates(const keyspace::View& view, size_t names_max);
  // Returns a key beyond which all claims belong to names that sort after `name`.
  [[nodiscard]] std::string scan_end_key_for(ByteView name) const;

  const Options options_;
  // The number of claims on each name. It holds one name more than a page, to detect whether another page follows.
  std::map<std::string, int64_t> claim_counts_by_name_;
  std::string scan_end_key_;  // the key at which the scan can stop once the page is full
  bool has_scanned_candidates_ = false;
  std::string scan_from_;
};

[[nodiscard]] v1::LockDescription describe_lock(const keyspace::View& view, const NameScan::FoundName& name);
[[nodiscard]] v1::ElectionDescription describe_election(const keyspace::View& view, const NameScan::FoundName& name);

// ---- Sessions ----

// Describes a session without its claims and remaining TTL. Returns nullopt if the session does not exist.
[[nodiscard]] std::optional<v1::SessionDescription> describe_session(const keyspace::View& view, SessionId session);
// Scans the locks and elections that a session holds or waits for.
class SessionScan {
 public:
  explicit SessionScan(SessionId session);
  bool step(const keyspace::View& view, size_t claims_max, v1::SessionDescription& out);

 private:
  [[nodiscard]] bool add_claim(const keyspace::View& view, const std::string& key, v1::SessionDescription& out) const;

  SessionId session_;
  LeaseId lease_;
  std::string scan_from_;
  bool has_scanned_claims_ = false;
};

}  // namespace conclave::coordination
