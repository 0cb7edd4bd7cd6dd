// Manages the claims of etcd's Lock and Campaign calls from their creation until they are granted. If a caller
// disconnects while waiting, its claim is deleted, with retries if necessary. A granted claim belongs to the caller and
// its lease. Grants are derived from the applied state (docs/internals/safety.md, rule 5).
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "api/call/call.h"
#include "coordination/claims/claim_queue.h"

namespace conclave::api {

class Claims final : public StallListener {
 public:
  using Id = uint64_t;

  struct Grant {
    ByteView key;
    Revision create;
    LeaseId lease;
    Revision revision;  // the revision at which the claim was found to be the oldest
  };
  // Receives exactly one of these callbacks unless it cancels. The callback may run before make() returns.
  class Owner : public UnaryCall {
   public:
    using UnaryCall::UnaryCall;
    virtual void on_claim_granted(const Grant& grant) = 0;
    // The claim was deleted while it was waiting.
    virtual void on_claim_lost(bool lease_exists) = 0;
    virtual void on_claim_refused(keyspace::ErrorId error) = 0;
  };

  struct ClaimRequest {
    std::string name;
    LeaseId lease;  // if unset, a new lease of kDefaultClaimTtlSeconds is granted
    std::string value;
    bool replaces_value = false;  // overwrite the value if the claim already exists
  };

  explicit Claims(Context& context);
  Claims(const Claims&) = delete;
  Claims& operator=(const Claims&) = delete;
  ~Claims() override;

  Id make(ClaimRequest request, Owner& owner);
  // Deletes a waiting claim whose caller has disconnected. Does nothing if it was already granted or lost.
  void cancel(Id id);

  // Call this after each applied entry.
  void on_applied();
  void before_state_replaced();
  // Ends the waits, because this server would not learn of a grant.
  void on_stalled() override;
  [[nodiscard]] size_t size() const { return claims_.size(); }
  [[nodiscard]] size_t waiting() const { return queue_.waiters(); }
  [[nodiscard]] size_t waiting_below(const std::string& prefix) const { return queue_.waiting_below(prefix); }

 private:
  class Claim;
  class RecheckJob final : public Job {
   public:
    explicit RecheckJob(Claims& claims) : claims_(claims) {}
    bool run(uint32_t& units) override;
    [[nodiscard]] bool allows_low_priority() const override { return false; }

   private:
    Claims& claims_;
  };
  void apply_queue_decisions();
  void recheck_all();
  void end_waits_in_moving_namespaces();
  // Calls a function of each claim, which may destroy claims.
  void tell_each(void (Claim::*news)());

  Context& context_;
  coordination::ClaimQueue queue_{coordination::ClaimQueue::Scope::kWholePrefix};
  std::map<Id, std::unique_ptr<Claim>> claims_;
  Id last_id_ = 0;
  RecheckJob recheck_job_;
};

}  // namespace conclave::api
