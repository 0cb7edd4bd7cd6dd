// Checks work pools, whose names begin with "pool", against the committed history:
// - An item has one owner at a time. A leader assigns it, and only to an active worker with spare capacity.
// - A worker loses an item only by returning it or losing its session. PoolDelayCheck judges what follows.
// - Two workers never both believe they own an item, unless a session was revoked or killed.
// - A resource that checks fencing tokens accepts no write from a previous owner.
// - In the end all items are assigned. They are balanced too, except for workers that may be set aside.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "conclave/v1/session.pb.h"
#include "coordination/work/balance_records.h"
#include "coordination/work/pool_records.h"
#include "sim/coordination/checks/ownership_beliefs.h"
#include "sim/coordination/checks/pool_delay_check.h"
#include "sim/node/node_check.h"

namespace conclave::sim {

class PoolCheck final : public NodeCheck::Observer {
 public:
  using Options = PoolDelayCheck::Options;

  // Registers itself as an observer of `check`, which must outlive the run.
  PoolCheck(NodeCheck& check, const Options& options) : check_(check), options_(options), delay_check_(check, options) {
    check.add_observer(*this);
  }

  void on_command(const NodeCheck::AppliedCommand& command) override;
  void on_event(int64_t revision, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId lease, bool expired) override;
  void on_command_end() override;

  // ---- Worker actions ----
  void note_request(int64_t session, const v1::SessionRequest& request);
  // These record that a worker starts and stops working on an item. `owner` must stay alive in between.
  void note_work_started(const std::string& pool, const std::string& item, int64_t token, int64_t session,
                         const OwnershipBeliefs::ClientView& owner);
  void note_work_stopped(const std::string& pool, const std::string& item, int64_t token);
  // A write arrives at a resource that keeps the highest token it has seen.
  void note_write(const std::string& pool, const std::string& item, int64_t token, int64_t session);

  // Describes an assignable item without an owner, or an imbalance between workers. Returns "" if there is neither.
  [[nodiscard]] std::string describe_pending_assignment() const;
  void check_delays_end(Instant now, const ServiceTime& service);
  [[nodiscard]] uint64_t grants() const { return grant_count_; }
  [[nodiscard]] uint64_t return_request_count() const { return return_request_count_; }
  [[nodiscard]] uint64_t refused_write_count() const { return refused_write_count_; }

 private:
  using Name = OwnershipBeliefs::Name;  // also used for (pool, worker)
  struct Owner {
    int64_t token = 0;
    LeaseId lease;
    std::string value;
    Instant granted_at{};
  };
  struct FencedResource {
    int64_t highest_token = 0;
    int64_t writer_session = 0;  // the session that wrote with the highest token
  };
  void on_owner_key_event(int64_t revision, const Name& name, const NodeCheck::Event& event);
  void on_grant(const Name& name, const Owner& owner);
  void check_ended_ownerships();
  void on_item_freed(const Name& name, const Owner& owner, Duration keep);
  [[nodiscard]] bool can_be_granted(const Name& item) const;
  void on_failure(const std::string& pool, const Owner& owner, bool is_crash);
  [[nodiscard]] bool may_be_set_aside(const Name& worker) const;
  [[nodiscard]] uint64_t weight_of(const Name& item) const;
  [[nodiscard]] std::string describe_imbalance(const Name& lower, const Name& higher) const;
  [[nodiscard]] uint32_t capacity_of(const Name& worker) const;
  [[nodiscard]] size_t count_owned_by(const std::string& pool, LeaseId lease) const;

  NodeCheck& check_;
  const Options options_;
  PoolDelayCheck delay_check_;
  NodeCheck::AppliedCommand current_command_;
  std::map<Name, int64_t> item_create_revisions_;  // the create revision of each existing item
  std::map<Name, Owner> owners_;
  std::map<Name, coordination::WorkerRecord> workers_;
  std::map<Name, LeaseId> worker_leases_;
  std::map<Name, Owner> ended_ownerships_;  // ownerships that the last command ended and that are still to be checked
  std::map<Name, uint32_t> quick_loss_counts_;
  // The sessions of each worker's name that have failed, with a number for each return. A crash has zero, and counts
  // once.
  std::map<Name, std::set<std::pair<LeaseId, int64_t>>> failures_;
  std::map<Name, Instant> last_failure_at_;
  std::set<LeaseId> away_;
  std::set<Name> items_returned_unasked_;
  std::map<Name, std::set<std::string>> drain_records_;
  std::map<Name, coordination::WeightRecord> weights_;
  std::set<LeaseId> revoked_leases_;  // leases that were revoked or killed, as opposed to expired
  std::map<std::pair<int64_t, uint64_t>, v1::GiveBack> pending_returns_;
  OwnershipBeliefs beliefs_;
  std::map<Name, FencedResource> fenced_resources_;
  uint64_t grant_count_ = 0;
  uint64_t return_request_count_ = 0;
  uint64_t refused_write_count_ = 0;
};

}  // namespace conclave::sim
