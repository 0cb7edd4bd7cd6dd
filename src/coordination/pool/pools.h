// Keeps a Planner for every pool and turns its steps into commands. Every server maintains the planners, so that it can
// report status and take over at once. Only the leader proposes commands (docs/internals/safety.md, rule 6).
//
// Events are queued, and reach the planners in batches. Each change of an item's owner is kept with its cause and time,
// so a busy server draws the same conclusions as an idle one. Other changes only name an item, which is read later.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "coordination/common/proposal_outcome.h"
#include "coordination/pool/planner.h"
#include "coordination/work/may_work.h"
#include "coordination/work/pool_records.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class CommandBuilder;
class StateCheck;
class Timers;

[[nodiscard]] Planner::Settings planner_settings_of(const keyspace::View& view, ByteView pool,
                                                    const v1::PoolSettings& settings);

class Pools {
 public:
  Pools(const Timers& timers, WorkerPermissionCheck may_work) : timers_(timers), may_work_(std::move(may_work)) {}

  // ---- The index ----
  // Clears the index. work() then reloads it in batches, and entries may be applied between batches.
  void begin_rebuild();
  // Does the same for one pool, if it exists.
  void reload(Instant now, const keyspace::View& view, const std::string& name);
  [[nodiscard]] bool contains(ByteView pool) const { return pools_.contains(pool); }
  [[nodiscard]] bool needs_events() const { return !pools_.empty(); }
  // Queues the item that the event changed. `expired` is true if the event's entry expired sessions.
  void on_event(Instant now, const keyspace::View& view, const keyspace::Version& event, bool expired);
  void on_record(Instant now, const keyspace::View& view, ByteView key, bool expired);
  void on_outage(Instant now);
  [[nodiscard]] bool has_work() const {
    return !owner_changes_.empty() || !pending_changes_.empty() || is_loading() || next_loss_to_reread_ ||
           (leader_term_ == Term() && !pools_to_plan_.empty());
  }
  // Processes the queued changes after an entry, unless there are more than `keys_max`. Larger backlogs are left to
  // work(), because one turn of the event loop can apply thousands of entries.
  void after_entry(Instant now, const keyspace::View& view, size_t keys_max);
  // Processes up to `keys_max` keys that have changed or have not been loaded yet.
  void work(Instant now, const keyspace::View& view, size_t keys_max);

  // ---- The leader's decisions ----
  void set_leader_term(Term term);
  [[nodiscard]] Term term() const { return leader_term_; }
  struct Decision {
    std::string pool;
    uint64_t number = 0;
    std::string command;
  };
  // Returns the next command to propose, if this server is the leader. Report its outcome with on_proposal_finished().
  [[nodiscard]] std::optional<Decision> next_proposal(Instant now, const keyspace::View& view);
  void on_proposal_finished(Instant now, const std::string& pool, uint64_t number, ProposalOutcome outcome);
  [[nodiscard]] Instant next_deadline() const {
    return pool_deadlines_.empty() ? kNever : pool_deadlines_.begin()->first;
  }
  // Queues the pools whose deadline has come.
  void tick(Instant now);
  [[nodiscard]] bool has_decisions() const {
    return leader_term_ != Term() && owner_changes_.empty() && pending_changes_.empty() && !pools_to_plan_.empty();
  }

  // ---- Status and metrics ----
  // Returns null if the pool does not exist or is still being loaded.
  [[nodiscard]] const Planner* find(std::string_view pool) const;
  // Returns whether the planners have seen all entries that were applied.
  [[nodiscard]] bool is_current() const { return owner_changes_.empty() && pending_changes_.empty(); }
  void for_each(const std::function<void(const std::string& name, const Planner& planner)>& visit) const;
  void check_state(StateCheck& check) const;

 private:
  struct Pool {
    explicit Pool(const Planner::Settings& settings) : planner(settings) {}
    Planner planner;
    uint64_t number = 0;  // distinguishes this pool from deleted pools of the same name
    bool is_loaded = false;
    bool has_command_in_flight = false;                // a command has been proposed and has not completed
    std::vector<std::string> items;                    // the items that the command in flight changes
    size_t steps_max = 0;                              // the maximum number of steps in the next command
    Instant deadline = kNever;                         // the pool's deadline in pool_deadlines_
    bool has_had_weights = false;                      // other pools need not look for the weight of each item
    std::set<std::string, std::less<>> ended_weights;  // items that are gone, but whose weight is still stored
  };
  struct PendingChange {
    std::string pool;
    std::string item;  // empty if the pool's settings changed
  };
  // What an item's ownership key and timer said at some time.
  struct Ownership {
    Instant at;
    Planner::Cause cause = Planner::Cause::kOrdinaryChange;
    Revision token;  // zero if the item had no owner
    LeaseId lease;
    std::string value;
    std::optional<Planner::Loss> loss;
  };
  enum class LoadPhase : uint8_t { kWorkers, kItems, kOwners, kLosses };

  [[nodiscard]] bool is_loading() const { return is_listing_pools_ || !pools_to_load_.empty(); }
  // Returns the number of changes processed.
  size_t process_changes(Instant now, const keyspace::View& view, size_t keys_max);
  void refresh_item(Instant now, const keyspace::View& view, const PendingChange& changed, Planner::Cause cause);
  void tell_planner(const keyspace::View& view, const PendingChange& changed, const Ownership& ownership);
  void refresh_weight(const PoolItemName& item);
  void refresh_streak(Instant now, const keyspace::View& view, const FailingRecordKey& key);
  void refresh_worker(Instant now, const keyspace::View& view, ByteView key, Planner::Cause cause);
  void read_worker(Instant now, const keyspace::View& view, ByteView key, const WorkerName& name, Planner::Cause cause,
                   Planner& planner);
  [[nodiscard]] std::optional<Planner::Loss> recorded_loss(Instant now, const keyspace::View& view,
                                                           const PendingChange& item) const;
  // Refreshes up to `keys_max` items that have a timer. Returns the key at which to go on.
  std::optional<std::string> read_losses(Instant now, const keyspace::View& view, ByteView prefix, ByteView from,
                                         size_t keys_max);
  void forget_pool(const std::string& name);
  void refresh_settings(Instant now, const keyspace::View& view, const std::string& name);
  void list_pools(Instant now, const keyspace::View& view, size_t keys_max);
  void begin_load_phase(LoadPhase phase);
  void load_records(Instant now, const keyspace::View& view, const std::string& name, Pool& pool);
  void load_next_batch(Instant now, const keyspace::View& view, size_t keys_max);
  void end_waits_as_follower(Instant now);
  [[nodiscard]] std::optional<std::string> build_next_command(Instant now, const keyspace::View& view,
                                                              const std::string& name, Pool& pool);
  static void add_losses(Instant now, const std::string& name, Pool& pool, size_t count_max, CommandBuilder& command);
  static void add_steps(const keyspace::View& view, const std::string& name, Pool& pool,
                        const std::vector<Planner::Step>& steps, CommandBuilder& command);
  void set_deadline(const std::string& name, Pool& pool, Instant deadline);
  void check_workers(StateCheck& check, const std::string& name, const Planner& planner) const;

  std::map<std::string, std::unique_ptr<Pool>, std::less<>> pools_;
  uint64_t last_pool_number_ = 0;
  // These come first, because reading an item before them would show the planner an owner from its future.
  std::deque<std::pair<PendingChange, Ownership>> owner_changes_;
  std::deque<PendingChange> pending_changes_;
  const Timers& timers_;
  WorkerPermissionCheck may_work_;
  Instant outage_at_ = Instant::min();
  Term leader_term_;
  std::set<std::string> pools_to_plan_;  // pools that changed since they were last planned
  std::set<std::pair<Instant, std::string>> pool_deadlines_;

  // These fields track the progress of a rebuild.
  bool is_listing_pools_ = false;
  std::string next_key_to_list_;
  std::deque<std::string> pools_to_load_;
  LoadPhase load_phase_ = LoadPhase::kWorkers;
  std::string next_key_to_load_;
  // A server that read a timer while it lagged took the loss for too recent, so a new leader reads them again.
  std::optional<std::string> next_loss_to_reread_;
};

}  // namespace conclave::coordination
