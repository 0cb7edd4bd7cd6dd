// Queues: the tasks of all queues and the sessions that take them, as the state has them, and what the leader decides:
// the oldest task that waits goes to the consumer that has the fewest. Every server keeps this index, so that each can
// say how queues stand and a new leader goes on at once; only the one that leads writes, one command at a time.
//
// As of pools (pools.h) what an entry changed is noted as names, and looked up in the state some at a time.
#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/time.h"
#include "base/types.h"
#include "keyspace/interface.h"
#include "layers/decided.h"
#include "layers/may_work.h"
#include "layers/queue_records.h"
#include "layers/revision_times.h"

namespace conclave::layers {

class CommandBuilder;

class Queues {
 public:
  explicit Queues(MayWork may_work = anybody_may_work) : may_work_(std::move(may_work)) {}

  // ---- The index ----
  // From nothing; some keys at a time, and entries may be applied between.
  void begin_rebuild();
  [[nodiscard]] bool has_interest() const { return !queues_.empty(); }
  void note_revision(Instant now, Revision revision) { times_.note(now, revision); }
  // Events of an entry, one by one. `ended`: leases ended by it.
  void note(const keyspace::Version& event, bool ended);
  void on_record(const keyspace::View& view, ByteView key);
  [[nodiscard]] bool has_work() const { return !changed_.empty() || is_reading(); }
  // After an entry: looks at what changed, unless that is more than so many keys, which is left to work().
  void follow(const keyspace::View& view, size_t keys_max);
  // Looks at up to so many keys of those that changed, or of those not read yet.
  void work(const keyspace::View& view, size_t keys_max);

  // ---- The leader's decisions ----
  void lead(Term term);
  [[nodiscard]] Term term() const { return term_; }
  struct Decision {
    uint64_t number = 0;
    std::string command;
  };
  // The next, if this server leads, the one before was answered and there is one.
  [[nodiscard]] std::optional<Decision> decide(Instant now, const keyspace::View& view);
  void on_decided(Instant now, uint64_t number, Decided outcome);
  [[nodiscard]] Instant next_deadline() const { return term_ == Term() ? kNever : again_at_; }
  [[nodiscard]] bool has_decisions() const {
    return may_decide() && again_at_ == kNever && (!to_decide_.empty() || !left_.empty());
  }

  // ---- For people ----
  struct Standing {
    size_t waiting = 0;
    size_t running = 0;
    size_t later = 0;
    size_t workers = 0;
    Revision oldest;           // that waits: the revision that made it; zero: none waits
    std::string longest;       // the task that runs for the longest time; empty: none runs
    Revision longest_token{};  // which was handed out by this revision
  };
  // Nothing: there is no such queue, or it is not read yet.
  [[nodiscard]] std::optional<Standing> standing(const std::string& queue) const;
  void each(const std::function<void(const std::string& queue, const Standing& standing)>& visit) const;
  [[nodiscard]] Duration age_of(Instant now, Revision revision) const { return times_.age_of(now, revision); }

 private:
  struct Task {
    Revision created;
    std::string name;
    friend auto operator<=>(const Task&, const Task&) = default;
  };
  struct Running {
    LeaseId lease;
    Revision token;
  };
  struct Queue {
    std::set<Task> waiting;
    std::set<std::string, std::less<>> later;
    std::map<std::string, Running, std::less<>> running;
    std::set<std::pair<Revision, std::string>> handed_out;  // the same by their tokens
    // Of tasks whose worker was lost: the attempts that failed, that one included. In the state from the next on.
    std::map<std::string, uint32_t, std::less<>> lost;
    bool is_read = false;
  };
  struct Consumer {
    ConsumerRecord record{.capacity = 0};  // as long as there is none
    LogIndex record_at;
    uint32_t running = 0;
    uint32_t promised = 0;         // by the decision under way
    std::optional<uint32_t> rank;  // as it stands in takers_
  };
  struct Changed {
    std::string queue;
    std::string task;      // empty: the queue itself
    Revision created;      // of the key when that was noted, or before it was deleted
    bool is_lost = false;  // the session that had it has ended
  };
  struct UnderWay {
    std::string queue;
    std::string task;
    LeaseId to;  // not set: to nobody
  };
  enum class Reading : uint8_t { kTasks, kOwners, kFailures, kDelays };

  [[nodiscard]] bool is_reading() const { return is_listing_ || !to_read_.empty(); }
  [[nodiscard]] bool may_decide() const {
    return term_ != Term() && is_complete_ && !is_under_way_ && changed_.empty();
  }
  void note_changed(Changed changed);
  size_t look_at_changed(const keyspace::View& view, size_t keys_max);
  void look_at(const keyspace::View& view, const Changed& changed);
  void look_at_queue(const keyspace::View& view, const std::string& name);
  void list(const keyspace::View& view, size_t keys_max);
  void read(const keyspace::View& view, size_t keys_max);
  void go_on_reading(Reading what);
  void end_running(Queue& queue, const std::string& task);
  // After its numbers changed. One that neither takes nor has anything is gone afterwards.
  void settle(LeaseId lease);
  void leave_line(LeaseId lease, Consumer& consumer);
  void set_record(LeaseId lease, Consumer& consumer, ConsumerRecord record);

  [[nodiscard]] bool has_any(const std::string& queue) const;
  struct Command;
  void clean_up(const keyspace::View& view, Command& out);
  // False: there is nothing to hand out of that queue, or nobody takes it.
  [[nodiscard]] bool hand_out(const keyspace::View& view, const std::string& name, Command& out);
  void bury(const keyspace::View& view, const std::string& name, const Task& task, Command& out);

  std::map<std::string, Queue, std::less<>> queues_;
  std::map<LeaseId, Consumer> consumers_;
  // Consumers with room, by queue, first who has the fewest tasks.
  std::map<std::string, std::set<std::pair<uint32_t, LeaseId>>, std::less<>> takers_;
  std::map<std::string, size_t, std::less<>> consumers_of_;  // by queue
  std::deque<Changed> changed_;
  std::set<std::pair<std::string, std::string>> left_;  // queues and tasks of which more is there than should be
  RevisionTimes times_;

  MayWork may_work_;
  Term term_;
  std::set<std::string> to_decide_;  // queues with new tasks or room
  bool is_under_way_ = false;
  std::vector<UnderWay> under_way_;
  uint64_t number_ = 0;
  size_t most_ = keyspace::kQueuedRevisionEventsMax;  // events of the next command
  Instant again_at_ = kNever;

  // Of the reading.
  bool is_listing_ = false;
  bool is_complete_ = false;  // all was read once: before, it is not known what consumers have
  std::string list_from_;
  std::deque<std::string> to_read_;
  Reading reading_ = Reading::kTasks;
  std::string read_from_;
};

}  // namespace conclave::layers
