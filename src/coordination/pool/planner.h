// Assigns the items of one pool to its workers. The caller keeps the planner's index in step with the keyspace. The
// planner returns a few steps at a time and stores no plan that could become stale.
//
// A pool is balanced when moving any one item would not lower the highest load per weight. This is the D'Hondt method
// of apportionment. With it, a new worker receives its share and no other item moves.
//
// planner.cc keeps the index, placement.cc chooses the steps, and failures.cc tells bad workers from bad items.
// offers.cc follows the items that are being prepared, and probation.cc holds back newcomers that may crash.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/time.h"
#include "base/types.h"
#include "conclave/v1/pool.pb.h"
#include "coordination/work/worker_failures.h"

namespace conclave::coordination {

class StateCheck;

class Planner {
 public:
  struct Settings {
    size_t items_max = 100'000;
    Duration delay{};               // how long an item stays unassigned after its owner's session expires
    Duration rejoin_window{};       // how long an item is reserved for a returning worker of the same name
    bool is_being_deleted = false;  // the pool is being deleted, so all items are recalled
    uint32_t moves_per_minute = 0;  // the pace of rebalancing; zero means no limit
    Duration prepare_time = std::chrono::seconds(30);  // how long an offer waits for its answer
    Duration start_wait{};                             // how long the first worker waits for more
    friend bool operator==(const Settings&, const Settings&) = default;
  };
  // A session that serves the pool or still owns some of its items.
  struct Worker {
    std::string name;
    LeaseId lease;
    LogIndex record_written_at;  // the log index at which the worker's record was last written
    uint32_t capacity = 0;
    uint32_t weight = 1;
    bool is_registered = false;              // the worker's record exists
    bool takes_no_more = false;              // it lacks the permission, so it gets no new items
    bool is_drained = false;                 // its capacity is zero, but not by its own wish
    bool is_away = false;                    // its connection has closed, so it gets nothing and keeps what it has
    bool is_set_aside = false;               // it fails its items, so it is the last choice
    bool prepares = false;  // it gets offers, and can wait for the offers of its own items when it ends
    uint32_t owned_items = 0;                // the number of items that the worker owns
    uint32_t outgoing_items = 0;             // owned items that are being offered or recalled
    uint32_t offered_items = 0;              // outgoing items that are still being offered
    uint32_t late_items = 0;                 // outgoing items whose recall the leader has seen time out
    uint32_t incoming_items = 0;             // items that are on their way to this worker
    uint32_t promised_items = 0;             // the incoming items that another worker still owns
    uint64_t load = 0;                       // the weights of its owned and incoming items, without the outgoing ones
    Duration outage_grace{};                 // see outage.h
    Instant excused_until = Instant::min();  // an outage explains the loss of its items until then
  };
  // The decoded ownership key of an item.
  struct Owner {
    Revision token;
    LeaseId lease;
    ByteView worker;
    ByteView next;  // the next owner; empty unless the item is being recalled
  };
  // The record that asks a worker to prepare an item.
  struct Offer {
    LeaseId to;
    Revision token;  // of the owner at that time
  };
  // When and to whom an item lost its last owner.
  struct Loss {
    Instant at;
    std::string worker;   // empty if it is not known
    Duration kept_for{};  // set if the worker gave the item back for a restart
    LeaseId lease;        // that worker's session
  };
  // The reason why set_item() is called.
  enum class Cause : uint8_t {
    kOrdinaryChange,
    kExpired,          // the owner's session expired
    kLoadedAtRebuild,  // the item was read while the index was being rebuilt
  };

  explicit Planner(const Settings& settings) : settings_(settings) {}
  Planner(const Planner&) = delete;
  Planner& operator=(const Planner&) = delete;

  // ---- Updating the index ----
  void set_settings(Instant now, const Settings& settings);
  [[nodiscard]] const Settings& settings() const { return settings_; }
  struct WorkerRegistration {
    LeaseId lease;
    LogIndex record_written_at;
    uint32_t capacity = 0;
    uint32_t weight = 1;
    Duration outage_grace{};
    bool takes_no_more = false;
    bool is_drained = false;
    bool is_away = false;
    bool prepares = false;
    std::string_view host{};  // empty if it is not known
    bool is_loaded_at_rebuild = false;
  };
  void set_worker(Instant now, const std::string& name, const WorkerRegistration& serving);
  void remove_worker(Instant now, const std::string& name, Cause cause = Cause::kOrdinaryChange);
  // No item is reserved for a worker that an operator has drained, whether it is present or not.
  void set_drained_name(Instant now, std::string_view name, bool is_drained);
  [[nodiscard]] bool keeps_items_for(std::string_view name) const;
  // Returns null if no worker serves under that name.
  [[nodiscard]] const Worker* find_worker(std::string_view name) const { return find_serving_worker(name); }
  // A `created` revision of zero means that the item does not exist. `recorded` is the loss that the state has.
  // Each grant, recall and return needs a call of its own, in their order.
  void set_item(Instant now, ByteView name, Revision created, const std::optional<Owner>& owner, Cause cause,
                const std::optional<Loss>& recorded = std::nullopt, uint32_t weight = 1,
                const std::optional<Offer>& offer = std::nullopt);
  // Returns an item that was ignored because the pool was full, if there is room for it now. Pass it to set_item().
  [[nodiscard]] std::optional<std::string> take_ignored_item();
  // The workers that exist now are not to blame for what they lose soon after `at`.
  void on_outage(Instant at);
  // Forgets the early losses of the item or, if the name is empty, all failures of items and workers. `to` names the
  // preferred worker.
  void release_held_back(Instant now, ByteView name, std::string_view to);
  // Takes over what the leader has recorded about a worker. A count of zero says that it is failing no more.
  void set_recorded_streak(Instant now, LeaseId lease, const FailureStreak& streak);
  [[nodiscard]] bool has_item(ByteView name, Revision created) const;
  // Call this once all existing items and workers have been loaded.
  void finish_loading(Instant now) { loaded_at_ = now; }

  // ---- Planning ----
  struct Step {
    enum class Kind : uint8_t {
      kGrant,   // assigns the item to `worker`
      kRecall,  // asks `worker` to release the item, for `next` if that is set
      kOffer,   // asks `next` to prepare the item, whose answer then recalls it
    };
    Kind kind = Kind::kGrant;
    ByteView item;
    Revision created;
    Revision token;  // the current owner's fencing token
    const Worker* worker = nullptr;
    const Worker* next = nullptr;
  };
  // The planner assumes that the returned steps succeed until set_item() reports otherwise. Their pointers and views
  // are valid until the next change to the planner.
  [[nodiscard]] std::vector<Step> take_steps(Instant now, size_t steps_max);
  // Returns the items whose offers are to be erased. Each stays until set_item() says that its offer is gone.
  // The value is the item's error if the offer's time is up.
  using EndedOffers = std::map<std::string, std::string, std::less<>>;
  [[nodiscard]] const EndedOffers& ended_offers() const { return ended_offers_; }
  // Ends the waits of withheld items that are over, as take_steps() does on the leader. Returns when to call it again.
  [[nodiscard]] Instant end_waits(Instant now);
  // Returns withheld items whose loss is not in the state yet. Like steps, they are returned once.
  [[nodiscard]] std::vector<std::pair<std::string, Loss>> take_unrecorded_losses(size_t count_max);
  // Returns when a timer next produces steps, even if the state does not change.
  [[nodiscard]] Instant next_deadline() const {
    return std::min(plan_again_at_, item_deadlines_.empty() ? kNever : item_deadlines_.begin()->first);
  }
  // Returns the workers whose streaks are long enough to set them aside, even if all others fail too.
  [[nodiscard]] StreaksBySession failing_workers() const { return failures_.failing_streaks(); }

  // ---- Status and metrics ----
  [[nodiscard]] size_t items() const { return items_.size(); }
  [[nodiscard]] size_t owned() const { return owned_count_; }
  [[nodiscard]] size_t recalled_count() const { return recalled_count_; }
  [[nodiscard]] size_t offered_count() const { return offered_items_.size(); }
  // Counts the ownerships that have ended since the pool was loaded.
  [[nodiscard]] uint64_t move_count() const { return move_count_; }
  [[nodiscard]] size_t weighted_items() const { return weighted_count_; }
  // Counts the items that were ignored because the pool exceeded items_max.
  [[nodiscard]] size_t ignored_items() const { return ignored_items_.size(); }
  struct Summary {
    v1::Unserved why = v1::SERVED;
    Instant until = kNever;          // when the item's delay, back-off or recall ends
    bool is_recall_overdue = false;  // the leader has seen that the owner ignored a recall for a minute
    const Worker* offered_to = nullptr;
  };
  // Returns nullopt for an unknown item.
  [[nodiscard]] std::optional<Summary> summary(ByteView name) const;
  using UnservedCounts = std::array<size_t, v1::Unserved_ARRAYSIZE>;
  [[nodiscard]] UnservedCounts unserved() const;
  void for_each_worker(const std::function<void(const Worker&)>& visit) const;
  // Only the leader acts on deadlines, so these compare them with `now` themselves.
  [[nodiscard]] WorkerTroubles workers_set_aside(Instant now) const;
  [[nodiscard]] WorkerTroubles late_workers(Instant now) const;
  struct Probation {
    Instant ends_at;
    Instant trial_at;  // from then on the worker gets one item
  };
  [[nodiscard]] std::map<LeaseId, Probation> probations(Instant now) const;

  // `in_flight` has the items that the command in flight changes.
  void check_state(StateCheck& check, const std::string& pool, const std::vector<std::string>& in_flight) const;

 private:
  // A worker that has not answered a recall after this time is *late*. The recall stands, since the work is stopping.
  static constexpr Duration kRecallTimeout = std::chrono::seconds(60);
  static constexpr std::string_view kAnyWorker{};

  struct WorkerState;
  enum class ItemState : uint8_t {
    kUntracked,
    kFree,      // can be granted, preferably to `next` if that is set
    kWithheld,  // unowned, but withheld until a deadline
    kGranting,  // a grant has been proposed
    kOwned,
    kStale,      // still owned, although the item's key was deleted or recreated
    kOffered,    // `next` has been asked to prepare the item, and the owner knows nothing
    kRecalling,  // the owner has been asked to release the item
  };
  struct Item {
    Revision created;
    Revision token;
    WorkerState* owner = nullptr;
    WorkerState* next = nullptr;
    uint32_t at = 0;                  // the item's index in the list for its state
    uint32_t granted_at_seconds = 0;  // in seconds; zero if unknown
    uint32_t weight = 1;
    ItemState state = ItemState::kUntracked;
    bool is_unconfirmed = false;  // take_steps() set this state, and the keyspace has not confirmed it yet
    bool is_probe = false;        // it is meant for `next`, although that worker is set aside
    bool has_failed = false;      // it is free, and its last owner has failed it
    [[nodiscard]] bool is_outgoing() const { return state == ItemState::kOffered || state == ItemState::kRecalling; }
  };
  using Entry = std::pair<const std::string, Item>;
  // The items of one state. Those of weight 1 are in no order, and take constant time.
  struct ItemList {
    std::deque<Entry*> light;
    std::map<std::pair<uint32_t, std::string_view>, Entry*> heavy;  // by weight and name

    void add(Entry& entry);
    void remove(const Entry& entry);
    [[nodiscard]] bool contains(const Entry& entry) const;
    [[nodiscard]] Entry& at(size_t index) const;
    [[nodiscard]] size_t size() const { return light.size() + heavy.size(); }
    [[nodiscard]] bool empty() const { return size() == 0; }
    // Placing the heaviest first lets the light ones fill the gaps.
    [[nodiscard]] Entry& heaviest() const { return heavy.empty() ? *light.back() : *heavy.rbegin()->second; }
  };
  struct Hash {
    using is_transparent = void;
    size_t operator()(std::string_view name) const { return std::hash<std::string_view>()(name); }
  };
  // Maps names to items with many small hash tables, because rehashing one table of a million items would stall the
  // event loop. The tables have different load factors, so they do not all rehash at once.
  class Items {
   public:
    Items();
    using Table = std::unordered_map<std::string, Item, Hash, std::equal_to<>>;
    // Returns null for an unknown item.
    [[nodiscard]] Entry* find(ByteView name);
    [[nodiscard]] const Entry* find(ByteView name) const { return const_cast<Items*>(this)->find(name); }
    [[nodiscard]] Entry* add(ByteView name);
    void erase(const Entry& entry);
    [[nodiscard]] size_t size() const { return size_; }
    [[nodiscard]] const std::vector<Table>& tables() const { return tables_; }

   private:
    [[nodiscard]] Table& table_of(ByteView name) { return tables_[Hash()(name) >> 56]; }
    std::vector<Table> tables_{256};
    size_t size_ = 0;
  };
  // Few items need these fields, so they are stored outside Item to save memory.
  struct ItemHistory {
    Instant deadline = kNever;  // the item's deadline in item_deadlines_
    Instant owner_lost_at = Instant::min();
    Instant withheld_until = Instant::min();
    uint32_t early_owner_losses = 0;  // counts consecutive owners that were lost soon after the grant
    std::vector<LeaseId> failed_on;   // the last few sessions that failed it, the latest at the end
    Instant unprepared_until = Instant::min();  // an offer has come to nothing, so `failed_on` counts until then
    uint8_t used_offers = 0;                    // counts against the limit for an item that has to leave
    v1::Unserved why = v1::SERVED;
    std::string previous_owner;  // the name of the previous owner
    Duration kept_for{};         // as in Loss
    LeaseId previous_lease;
    bool is_loss_recorded = false;
  };
  struct LoadRank {
    uint64_t load = 0;
    uint64_t weight = 1;
    LeaseId lease;
    friend bool operator==(const LoadRank&, const LoadRank&) = default;
  };
  // Orders workers by the load per weight that they would have with one more item, lowest first.
  struct LeastLoadedFirst {
    bool operator()(const LoadRank& a, const LoadRank& b) const {
      const uint64_t left = (a.load + 1) * b.weight;
      const uint64_t right = (b.load + 1) * a.weight;
      return left != right ? left < right : a.lease < b.lease;
    }
  };
  struct MostLoadedFirst {
    bool operator()(const LoadRank& a, const LoadRank& b) const {
      const uint64_t left = a.load * b.weight;
      const uint64_t right = b.load * a.weight;
      return left != right ? left > right : a.lease < b.lease;
    }
  };
  enum class Room : uint8_t {
    kNone,
    kLastChoice,  // the worker is set aside or on probation
    kPromised,    // only for an item without an owner, because it is promised to recalled items or the worker is late
    kSpare,
  };
  // How a worker is filed in the planner's ordered sets and counters.
  struct Filing {
    LoadRank rank{};
    Room room = Room::kNone;
    bool is_donor = false;
    bool is_over_capacity = false;
    bool is_active = false;
    bool is_leaver = false;  // it has left, and still owns items
    friend bool operator==(const Filing&, const Filing&) = default;
  };
  struct WorkerState : Worker {
    ItemList movable_items;
    std::map<uint32_t, uint32_t> young_items;  // counts its items by granted_at_seconds, until they have lasted
    std::string host;
    Instant joined_at = Instant::min();  // stays so if this server has not seen the worker come
    Instant away_since{};
    std::optional<uint32_t> items_on_probation;  // how many it may take, except as the last choice; set by the leader
    Filing filed;
    [[nodiscard]] WorkerFailures::Who who() const { return {lease, name}; }
  };
  // The load per weight that the workers will have once the pool is balanced.
  struct Level {
    uint64_t load = 0;
    uint64_t weight = 0;
  };
  struct Crash {
    Instant at;
    Instant joined_at{};
    Duration life{};
  };
  using Ranking = std::set<LoadRank, LeastLoadedFirst>;

  // ---- planner.cc ----
  [[nodiscard]] WorkerState& worker_state_of(LeaseId lease, ByteView name);
  [[nodiscard]] WorkerState* find_serving_worker(std::string_view name) const;
  [[nodiscard]] uint32_t capacity_of(const WorkerState& member) const {
    return member.is_registered && !settings_.is_being_deleted ? member.capacity : 0;
  }
  [[nodiscard]] bool is_active(const WorkerState& member) const {
    return capacity_of(member) > 0 && !member.takes_no_more && !member.is_away;
  }
  // Leaves out of account whether the worker is set aside.
  [[nodiscard]] Room room_of(const WorkerState& member) const;
  [[nodiscard]] Filing filing_of(const WorkerState& member) const;
  [[nodiscard]] bool has_room_anywhere() const { return !available_workers_.empty() || !promised_workers_.empty(); }
  [[nodiscard]] v1::Unserved why_no_worker_is_available() const;
  // Updates the ordered sets after the worker's counts changed. Erases a worker that has left and owns nothing.
  void reindex_worker(WorkerState* member);

  [[nodiscard]] ItemList& list_of(Item& item);
  void enter_state(Entry& entry, ItemState state, Instant deadline = kNever);
  void leave_state(Entry& entry);
  void set_deadline(Entry& entry, Instant deadline);
  void mark_item_free(Instant now, Entry& entry);
  [[nodiscard]] bool is_delayed(Instant now, const Entry& entry) const;
  void apply_recorded_loss(Entry& entry, const std::optional<Loss>& recorded);
  void reconsider_withheld_item(Instant now, Entry& entry);
  void process_deadlines(Instant now);
  [[nodiscard]] std::vector<Entry*> items_awaiting(std::string_view worker);

  // ---- failures.cc ----
  [[nodiscard]] static uint32_t seconds_of(Instant now);
  [[nodiscard]] static bool is_young(Instant now, uint32_t granted_at_seconds);
  [[nodiscard]] static Instant first_item_lasts_at(const WorkerState& member);
  // Call this when an ownership ends, before the loss is recorded.
  void end_ownership(Instant now, const Item& before);
  void count_lasting_items(Instant now, WorkerState& member);
  void record_owner_loss(Instant now, Entry& entry, const Item& before, const std::string& owner, Cause cause);
  // Decides anew which workers are set aside.
  void review_workers();
  // Returns the sessions that should not get the item. An owner that has kept it for a minute has cleared it.
  [[nodiscard]] std::span<const LeaseId> failed_on(Instant now, const Entry& entry) const;
  [[nodiscard]] bool is_held_back(Instant now, const ItemHistory& history) const;
  // Returns the worker whose arrival may end the wait of a withheld item.
  [[nodiscard]] static std::optional<std::string_view> awaited_worker_of(const ItemHistory& history);
  void probe_workers(Instant now, std::vector<Step>& steps, size_t steps_max);
  [[nodiscard]] Entry* pick_probe(Instant now, const WorkerState& member);

  // ---- offers.cc ----
  [[nodiscard]] bool may_offer(Instant now, const Entry& entry, const WorkerState& to) const;
  [[nodiscard]] bool is_offer_wanted(const WorkerState& owner, const WorkerState& to) const;
  [[nodiscard]] WorkerState* worker_of_offer(const std::optional<Offer>& offer, Revision token);
  void record_failed_offer(Instant now, Entry& entry, const WorkerState& to);
  void review_offers();

  // ---- probation.cc ----
  [[nodiscard]] static Crash crash_of(Instant now, const WorkerState& member);
  void record_crash(Instant now, const WorkerState& member);
  void review_probations(Instant now);
  [[nodiscard]] WorkerState* choose_worker_on_probation();

  // ---- placement.cc ----
  void plan_again_at(Instant at) { plan_again_at_ = std::min(plan_again_at_, at); }
  [[nodiscard]] WorkerState* choose_worker(Instant now, const Entry& entry, Room room_min);
  void grant(Entry& entry, WorkerState& to, std::vector<Step>& steps);
  // Offers the item first, if `next` prepares.
  void recall(Instant now, Entry& entry, WorkerState* next, std::vector<Step>& steps);
  void grant_free_items(Instant now, std::vector<Step>& steps, size_t steps_max);
  void grant_to_last_choices(Instant now, std::vector<Step>& steps, size_t steps_max);
  [[nodiscard]] size_t moving_max() const;
  void recall_excess_items(Instant now, std::vector<Step>& steps, size_t steps_max);
  [[nodiscard]] Level level_beside(const LoadRank& donor) const;
  [[nodiscard]] static Entry* pick_light_item(const ItemList& items, const std::function<bool(const Entry&)>& may_move);
  [[nodiscard]] Entry* pick_item_to_move(Instant now, const LoadRank& from, const LoadRank& to, uint64_t wanted_weight);
  [[nodiscard]] bool take_paced_move(Instant now);
  void rebalance(Instant now, std::vector<Step>& steps, size_t steps_max);

  // ---- pool_state_check.cc ----
  struct Totals;
  void check_item_against_keys(StateCheck& check, const std::string& pool, const Entry& entry, bool is_in_flight) const;
  void check_item_filing(StateCheck& check, const Entry& entry, Totals& totals) const;
  void check_workers(StateCheck& check, Totals& totals) const;

  Settings settings_;
  Instant loaded_at_{};
  Instant leavers_return_by_{};  // when the last recall from a worker that has left times out
  Instant outage_at_{};
  Instant start_wait_ends_at_ = Instant::min();  // it is reset when that time has come
  Instant last_paced_move_at_ = Instant::min();
  Instant plan_again_at_ = kNever;  // for a probe, or a move that had to wait
  Items items_;
  std::unordered_map<const Entry*, ItemHistory> histories_;
  ItemList free_items_;
  ItemList failed_items_;  // free items with `has_failed`
  uint64_t failed_item_draws_ = 0;
  ItemList reserved_items_;  // free items that are reserved for a particular worker
  ItemList stale_items_;
  // the deadlines of items that are withheld, or being offered or recalled
  std::set<std::pair<Instant, std::string_view>> item_deadlines_;
  // The withheld items by awaited_worker_of(). The workers' names point into histories_.
  std::set<std::pair<std::string_view, std::string_view>> awaiting_items_;
  std::set<std::string, std::less<>> unrecorded_losses_;
  std::set<std::string_view> offered_items_;
  EndedOffers ended_offers_;
  bool must_review_offers_ = false;

  std::map<LeaseId, WorkerState> workers_;
  std::map<std::string, WorkerState*, std::less<>> serving_workers_;
  Ranking available_workers_;  // those with Room::kSpare
  Ranking promised_workers_;   // those with Room::kPromised
  Ranking last_choices_;       // those with Room::kLastChoice
  std::set<LoadRank, MostLoadedFirst> donor_workers_;
  std::set<std::string, std::less<>> drained_names_;
  std::set<LeaseId> over_capacity_workers_;
  WorkerFailures failures_;
  std::set<LeaseId> away_workers_;
  std::set<LeaseId> workers_on_probation_;
  std::map<std::string, std::array<Crash, 2>, std::less<>> last_crashes_by_host_;
  Instant last_join_at_ = Instant::min();
  uint64_t move_count_ = 0;

  size_t weighted_count_ = 0;
  size_t owned_count_ = 0;
  size_t grants_in_flight_ = 0;
  size_t recalled_count_ = 0;
  size_t leaver_count_ = 0;
  std::set<std::string, std::less<>> ignored_items_;
  UnservedCounts withheld_counts_{};
};

}  // namespace conclave::coordination
