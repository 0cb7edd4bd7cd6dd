// Pools: what the leader decides of them. Every server keeps an index of all pools (planner.h), so that each can say
// how they stand and a new leader can go on at once; only the one that leads writes, on state that includes its term's
// first entry, by commands that carry the term.
//
// What an entry changed is noted as names, and looked up in the state some at a time: whatever happened in between, the
// index is told what is so.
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
#include "keyspace/interface.h"
#include "layers/decided.h"
#include "layers/may_work.h"
#include "layers/planner.h"
#include "layers/pool_records.h"

namespace conclave::layers {

class CommandBuilder;

inline constexpr size_t kPoolsMax = 1000;

class Pools {
 public:
  explicit Pools(MayWork may_work = anybody_may_work) : may_work_(std::move(may_work)) {}

  // ---- The index ----
  // From nothing; some keys at a time, and entries may be applied between.
  void begin_rebuild();
  [[nodiscard]] bool has_interest() const { return !pools_.empty(); }
  // Events of an entry, one by one. `expired`: sessions ended by it because their time was over.
  void note(const keyspace::Version& event, bool expired);
  void on_record(Instant now, const keyspace::View& view, ByteView key);
  [[nodiscard]] bool has_work() const { return !lost_.empty() || !changed_.empty() || is_reading(); }
  // After an entry: looks at what changed, unless that is more than so many keys, which is left to work(). Of entries
  // there may be thousands in a turn.
  void follow(Instant now, const keyspace::View& view, size_t keys_max);
  // Looks at up to so many keys of those that changed, or of those not read yet.
  void work(Instant now, const keyspace::View& view, size_t keys_max);

  // ---- The leader's decisions ----
  void lead(Term term);
  [[nodiscard]] Term term() const { return term_; }
  struct Decision {
    std::string pool;
    uint64_t number = 0;
    std::string command;
  };
  // The next, if this server leads and there is one; each is to be followed by on_decided().
  [[nodiscard]] std::optional<Decision> decide(Instant now, const keyspace::View& view);
  void on_decided(Instant now, const std::string& pool, uint64_t number, Decided outcome);
  [[nodiscard]] Instant next_deadline() const { return term_ == Term() || due_.empty() ? kNever : due_.begin()->first; }
  [[nodiscard]] bool has_decisions() const {
    return term_ != Term() && lost_.empty() && changed_.empty() && !to_decide_.empty();
  }

  // ---- For people ----
  // Null: there is no such pool, or it is not read yet.
  [[nodiscard]] const Planner* find(std::string_view pool) const;
  void each(const std::function<void(const std::string& name, const Planner& planner)>& visit) const;

 private:
  struct Pool {
    explicit Pool(const Planner::Settings& settings) : planner(settings) {}
    Planner planner;
    uint64_t number = 0;  // of pools of that name, which one
    bool is_read = false;
    bool is_under_way = false;       // a decision is
    std::vector<std::string> items;  // that it is about
    size_t most = 0;                 // steps of the next
    Instant due = kNever;            // with it in due_: nothing follows before, unless something changes
  };
  struct Changed {
    std::string pool;
    std::string item;  // empty: the pool's settings
  };
  enum class Reading : uint8_t { kWorkers, kItems, kOwners };

  [[nodiscard]] bool is_reading() const { return is_listing_ || !to_read_.empty(); }
  // How many it looked at.
  size_t look_at_changed(Instant now, const keyspace::View& view, size_t keys_max);
  void look_at(Instant now, const keyspace::View& view, const Changed& changed, Planner::Cause cause);
  void look_at_settings(const keyspace::View& view, const std::string& name);
  void list_pools(const keyspace::View& view, size_t keys_max);
  void go_on_reading(Reading what);
  void read(Instant now, const keyspace::View& view, size_t keys_max);
  [[nodiscard]] std::optional<std::string> command_for(Instant now, const keyspace::View& view, const std::string& name,
                                                       Pool& pool);
  static void add_steps(const keyspace::View& view, const std::string& name, Pool& pool,
                        const std::vector<Planner::Step>& steps, CommandBuilder& command);
  void set_due(const std::string& name, Pool& pool, Instant due);

  std::map<std::string, std::unique_ptr<Pool>, std::less<>> pools_;
  uint64_t last_number_ = 0;
  std::deque<Changed> lost_;  // first: that a session expired is known of these now, and not afterwards
  std::deque<Changed> changed_;
  MayWork may_work_;
  Term term_;
  std::set<std::string> to_decide_;  // pools of which something changed
  std::set<std::pair<Instant, std::string>> due_;

  // Of the rebuilding.
  bool is_listing_ = false;
  std::string list_from_;
  std::deque<std::string> to_read_;
  Reading reading_ = Reading::kWorkers;
  std::string read_from_;
};

}  // namespace conclave::layers
