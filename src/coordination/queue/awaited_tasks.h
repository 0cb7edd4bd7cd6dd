// Indexes what tasks await (work/after_record.h), and says whether each is blocked, may run or must die. A task that
// awaits others is their *parent*. Every server keeps the index, and Queues drives it.
//
// The index follows the records, also those that have ceased to apply and are about to be erased. All parents of one
// name or prefix share its count, which reads the end records in slices once no task of it is left.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/key_strings.h"
#include "coordination/common/garbage.h"
#include "coordination/work/after_record.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class StateCheck;

class AwaitedTasks {
 public:
  // Clears the index, which work() then loads again.
  void begin_rebuild(Garbage& garbage);
  // Examines all that is awaited in the queue again, after changes that on_task_changed() was not told about.
  void reload(ByteView queue);
  [[nodiscard]] bool empty() const { return awaited_.empty(); }
  void on_after_record(const keyspace::View& view, ByteView record_key);
  // Call this when the task or its ownership key has changed, and when its end record was erased.
  void on_task_changed(ByteView key, bool may_have_finished);
  // Call this instead if a plain deletion has taken a task that had no worker. What includes that task then counts as
  // unfinished until it has an end record, or the parent would miss a child's child without knowing.
  void on_task_vanished(ByteView key);
  [[nodiscard]] const std::set<std::string, KeyLess>& vanished_tasks() const { return vanished_tasks_; }
  void forget_vanished_task(const std::string& key);
  [[nodiscard]] bool has_work() const {
    return next_record_to_load_ || !names_to_examine_.empty() || !names_to_announce_.empty() || !weighings_.empty();
  }
  // Calls `on_parent` for each task whose verdict may have changed.
  using OnParent = std::function<void(const TaskName& parent)>;
  void work(const keyspace::View& view, size_t keys_max, const OnParent& on_parent);

  struct Verdict {
    bool may_run = false;
    std::string error;  // set if the task must die
    // If the cause is a dead task, its queue and its own error, which `error` does not quote.
    std::string child_queue{};
    std::string child_error{};
  };
  [[nodiscard]] Verdict verdict_on(const v1::After& after) const;
  // Adds the tasks that children have enqueued meanwhile to those that the parent expects. Otherwise a parent that is
  // retried after their records have expired would run without them. Returns whether there were any.
  [[nodiscard]] bool expect_counted_tasks(v1::After& after) const;
  // Returns whether the task's end record must be kept. A dead parent needs it while it has an end record itself, so
  // that it can be retried.
  [[nodiscard]] bool is_awaited(const keyspace::View& view, const TaskName& name) const;

  // Results that cannot expire may be what holds their own queue back. This adds them up. If they fill the share, the
  // largest family of dead parents lets its results expire, or else the parents of the largest family die.
  void begin_weighing(keyspace::NamespaceId share_owner, int64_t share_bytes,
                      std::function<bool(ByteView queue)> is_in_share);

  // Returns the tasks of a cycle that this one waits for, or none.
  [[nodiscard]] static std::vector<std::string> find_cycle(const keyspace::View& view, const std::string& task_key);
  void check_state(StateCheck& check) const;

 private:
  struct Awaited {
    enum class Stage : uint8_t { kUnknown, kUnfinished, kCounting, kCounted };
    Stage stage = Stage::kUnknown;
    std::string next_to_count;
    EndCount ended;
    std::string failure;                     // about the first task that has died or was cancelled
    std::string child_error;                 // of that task
    bool is_too_large = false;               // its waiting parents die, and dead ones keep no results
    std::set<std::string, KeyLess> parents;  // the keys of their records
  };
  using ByName = std::map<std::string, Awaited, KeyLess>;
  enum class Need : uint8_t { kNone, kOfDeadParent, kOfWaitingParent, kOfRunningParent };
  struct Weighing {
    keyspace::NamespaceId share_owner;
    int64_t share_bytes = 0;
    std::function<bool(ByteView queue)> is_in_share;
    std::string name;
    std::string next_task;
    int64_t bytes_of_name = 0;
    int64_t total_bytes = 0;
    std::string largest;
    std::pair<bool, int64_t> largest_rank;  // whether all its parents are dead, and its bytes
  };

  // Calls `visit` for the task's own name and for each of its prefixes that is awaited, until that returns true.
  template <class Names, class Visit>
  static bool any_that_includes(Names& names, ByteView key, Visit visit);
  [[nodiscard]] static Need need_for_results(const keyspace::View& view, const Awaited& awaited);
  [[nodiscard]] bool is_finished(const keyspace::View& view, ByteView name) const;
  void forget_count(ByName::value_type& entry);
  void load(const keyspace::View& view, size_t keys_max, const OnParent& on_parent);
  // These three return how many keys they have looked at.
  size_t examine(const keyspace::View& view, size_t keys_max);
  size_t announce(size_t keys_max, const OnParent& on_parent);
  size_t weigh(const keyspace::View& view, size_t keys_max);

  ByName awaited_;
  std::map<std::string, std::vector<ByName::iterator>, KeyLess> names_by_parent_;
  std::optional<std::string> next_record_to_load_;
  std::set<std::string, KeyLess> names_to_examine_;
  std::string last_examined_;                                      // they take turns
  std::map<std::string, std::string, KeyLess> names_to_announce_;  // each with the parent at which to go on
  std::set<std::string, KeyLess> vanished_tasks_;                  // their keys
  std::deque<Weighing> weighings_;                                 // at most one for each share
};

}  // namespace conclave::coordination
