// A simulated pool worker. It joins a pool under a contested name, changes its capacity, drains and leaves. It writes
// to a resource with the fencing tokens of its items and usually returns items on request. It reports to PoolCheck.
#pragma once

#include <functional>
#include <set>
#include <string>

#include "base/random.h"
#include "client/core/owned_items.h"
#include "client/core/session_core.h"
#include "sim/coordination/checks/pool_check.h"
#include "sim/world/world.h"

namespace conclave::sim {

// The set of worker names is small, so that workers often replace each other.
inline constexpr uint64_t kWorkerNameCount = 6;

class PoolWorker final : public OwnershipBeliefs::ClientView {
 public:
  // The owner of the session that the worker uses.
  class Owner {
   public:
    virtual ~Owner() = default;
    [[nodiscard]] virtual client::SessionCore& session_core() = 0;
    [[nodiscard]] virtual Instant now() = 0;
    // Runs `step` after the delay, once the process is not paused. It is dropped if the process has ended.
    virtual void schedule(Duration after, std::function<void()> step) = 0;
    virtual void crash() = 0;
    virtual void note_pool_operation(uint64_t operation, const std::string& name) = 0;
  };

  PoolWorker(World& world, PoolCheck& check, Owner& owner, Random random)
      : world_(world), check_(check), owner_(owner), random_(random) {}
  PoolWorker(const PoolWorker&) = delete;
  PoolWorker& operator=(const PoolWorker&) = delete;
  ~PoolWorker() override;

  // --- OwnershipBeliefs::ClientView
  [[nodiscard]] bool is_safe() const override;

  void do_random_action(uint64_t pools);
  void handle_event(const client::SessionEvent& event);
  // Makes the worker return every requested item from now on.
  void begin_liveness_phase();
  // Returns whether a name that a session holds is a pool membership.
  [[nodiscard]] static bool is_worker_claim(const std::string& name);

 private:
  void serve(const std::string& pool, const std::string& worker, bool if_free);
  void apply_item_changes(const std::vector<client::OwnedItems::Change>& changes);
  void work_on_item(const client::PoolItem& item);
  void give_back(const std::string& item, int64_t token, uint32_t keep_ms = 0);

  World& world_;
  PoolCheck& check_;
  Owner& owner_;
  Random random_;
  std::string pool_name_;  // the pool that the worker has joined or is joining, or empty
  std::string worker_name_;
  uint64_t join_operation_ = 0;   // the id of the pending join operation, or zero
  int64_t membership_token_ = 0;  // the token of the worker's membership, or zero
  bool is_cooperative_ = false;
  client::OwnedItems items_;
  std::map<uint64_t, std::pair<std::string, int64_t>>
      pending_returns_;                    // the (item, token) of each pending return operation
  std::set<uint64_t> stale_item_returns_;  // pending operations that return items of a pool that the worker has left
};

}  // namespace conclave::sim
