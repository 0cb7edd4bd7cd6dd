// Checks locks acquired with etcd's recipe (sim/node/lock_clients.h) against the committed history:
// - A client that is granted a lock had the oldest claim at the revision of the response.
// - Two clients never rely on one lock at the same real time, and fencing tokens increase.
// - A claim that is reported as missing or deleted really was.
// - No claim outlives its lease, and at the end no client waits for a deleted key.
//
// A claim on lock N is the key N/LEASE (in hex), attached to that lease. Its create revision is the fencing token.
// Violations are reported to NodeCheck.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/time.h"
#include "sim/node/node_check.h"

namespace conclave::sim {

class LockCheck final : public NodeCheck::Observer {
 public:
  // A Listener is notified of lock holders, so that they can be checked against other kinds of client.
  class Listener {
   public:
    virtual ~Listener() = default;
    // Called when a client starts relying on a lock, and again whenever its lease is renewed.
    virtual void on_lock_held(const std::string& lock, LeaseId lease, int64_t token) = 0;
  };
  struct Options {
    // If clocks drift beyond the supported bound, holders may rely on a lock for too long, so real-time rules are not
    // checked.
    bool unbounded_clock_drift = false;
  };
  // Registers itself as an observer of `check`. Both must outlive the run.
  LockCheck(NodeCheck& check, const Options& options) : check_(check), options_(options) { check.add_observer(*this); }

  // These return the key prefix of a lock's claims and the key of one lease's claim.
  [[nodiscard]] static std::string prefix_of(const std::string& lock) { return lock + "/"; }
  [[nodiscard]] static std::string key_of(const std::string& lock, LeaseId lease);

  // `listener` must outlive the run.
  void set_listener(Listener& listener) { listener_ = &listener; }
  // Returns the leases whose clients rely on the lock at true time `now`.
  [[nodiscard]] std::vector<LeaseId> current_holders(const std::string& lock, Instant now) const;

  // --- NodeCheck::Observer. Keys that are not claims are ignored.
  void on_event(int64_t revision, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId lease, bool expired) override;

  // Once a grant or renewal is acknowledged, the client may rely on the lease for `ttl` after it sent the request.
  struct LeaseValidity {
    Instant sent{};
    Duration ttl{};
  };
  // Records that a response at `revision` granted the lock to the claim with create revision `token`.
  void note_lock_held(const std::string& lock, LeaseId lease, int64_t token, int64_t revision, Instant now,
                      const LeaseValidity& validity);
  // Extends the time for which the holder relies on its lock. Ignored if the lease holds no lock.
  void note_renewed(LeaseId lease, Instant now, const LeaseValidity& validity);
  // Records that the client stops relying on its lock. Call this before sending the release.
  void note_released(LeaseId lease);
  // Records that a response at `revision` reported the claim as missing.
  void note_claim_missing(const std::string& key, int64_t revision);
  // Records that a waiter watches `key` for deletion, starting at `from_revision`.
  void note_waiting(LeaseId waiter, const std::string& key, int64_t from_revision);
  void note_deletion_seen(LeaseId waiter, int64_t revision);
  void note_wait_ended(LeaseId waiter) { waits_by_lease_.erase(waiter); }

  // Describes a client that still waits for a deleted key, or returns "". That is normal while events are in flight,
  // but not at the end of a run.
  [[nodiscard]] std::string describe_stuck_waiter() const;

  [[nodiscard]] uint64_t held() const { return grant_count_; }
  // Returns the number of grants that followed the expiry of the previous holder's lease.
  [[nodiscard]] uint64_t grants_after_expiry() const { return grants_after_expiry_; }

 private:
  // The claim existed during the revisions [created, deleted).
  struct ClaimLifetime {
    int64_t created = 0;
    int64_t deleted = INT64_MAX;
    LeaseId lease;  // the lease of the most recent put
  };
  struct Claim {
    int64_t token = 0;  // zero if there is no claim
    std::string key;
  };
  struct Holder {
    LeaseId lease;
    int64_t token = 0;
    Instant valid_until{};
  };
  struct Lock {
    std::set<std::pair<int64_t, std::string>> claims;  // the current claims as (token, key)
    std::map<int64_t, Claim> oldest;                   // the oldest claim, keyed by each revision at which it changed
    std::vector<Holder> holders;                       // the holders that have not released the lock
    LeaseId holder;                                    // the most recent holder
    int64_t token = 0;                                 // the most recent holder's token
    bool expired = false;                              // whether the most recent holder's lease expired
  };
  struct DeletionWait {
    std::string key;
    int64_t from_revision = 0;
  };

  [[nodiscard]] static Instant validity_end(const LeaseValidity& validity);
  // Returns the first revision >= `from_revision` that deleted the key, or INT64_MAX.
  [[nodiscard]] int64_t first_deletion_revision(const std::string& key, int64_t from_revision) const;
  void check_mutual_exclusion(const std::string& name, const Lock& lock, LeaseId lease, Instant now);

  NodeCheck& check_;
  const Options options_;
  Listener* listener_ = nullptr;
  std::map<std::string, Lock> locks_;
  std::map<std::string, std::vector<ClaimLifetime>> lifetimes_;  // keyed by claim key
  std::map<LeaseId, DeletionWait> waits_by_lease_;
  uint64_t grant_count_ = 0;
  uint64_t grants_after_expiry_ = 0;
};

}  // namespace conclave::sim
