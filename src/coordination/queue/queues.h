// Indexes the tasks of all queues (queues.cc), and decides which consumer gets which (assignment.cc). Every server
// maintains the index, so that it can report status and take over at once. Only the leader proposes commands, one at a
// time, which is why a queue's limits are exact. In a queue without limits, it may also assign tasks in the entry that
// enqueues them (assignment_with_enqueue.cc).
//
// As in pools.h, events only name the tasks that have changed. Their state is read once the entry has ended, or later
// if there are many.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/key_strings.h"
#include "base/rate_limit.h"
#include "base/time.h"
#include "base/types.h"
#include "conclave/v1/queue.pb.h"
#include "coordination/common/decision_pacer.h"
#include "coordination/common/garbage.h"
#include "coordination/common/proposal_outcome.h"
#include "coordination/common/revision_times.h"
#include "coordination/queue/attempt_history.h"
#include "coordination/queue/awaited_tasks.h"
#include "coordination/queue/backlog.h"
#include "coordination/queue/blame.h"
#include "coordination/queue/consumers.h"
#include "coordination/queue/enqueues_in_flight.h"
#include "coordination/queue/result_room.h"
#include "coordination/queue/start_window.h"
#include "coordination/work/may_work.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/task_endings.h"
#include "coordination/work/worker_failures.h"
#include "keyspace/common/digest.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class StateCheck;

class Queues {
 public:
  // Returns the Unix seconds, if a majority's clocks agree with them. Only the runs of schedules need that.
  using AgreedTime = std::function<std::optional<int64_t>(Instant now)>;

  Queues(const SessionsBackend& backend, WorkerPermissionCheck may_work, AgreedTime agreed_time)
      : backend_(backend), may_work_(std::move(may_work)), agreed_time_(std::move(agreed_time)) {}

  // ---- The index ----
  // Clears the index. work() then reloads it in batches, and entries may be applied between batches.
  void begin_rebuild();
  // Loads one queue again, if it exists, after deletions that on_event() was not told about. The others go on.
  void reload(ByteView name);
  [[nodiscard]] bool contains(ByteView queue) const { return queues_.contains(queue); }
  [[nodiscard]] bool needs_events() const { return !queues_.empty() || !awaited_.empty(); }
  void record_revision_time(Instant now, Revision revision) {
    changed_at_ = now;
    revision_times_.record_revision(now, revision);
  }
  // Queues the task that the event changed, and counts the attempt that it has ended.
  void on_event(Instant now, const keyspace::View& view, const keyspace::Applied& applied,
                const keyspace::Version& event);
  void on_record(Instant now, const keyspace::View& view, ByteView key);
  void on_outage(Instant now) { consumers_.on_outage(now); }
  [[nodiscard]] bool has_work() const {
    return !pending_changes_.empty() || is_loading() || !garbage_.empty() || awaited_.has_work();
  }
  // Processes the queued changes after an entry. A backlog of more than `keys_max` is left to work().
  void after_entry(const keyspace::View& view, size_t keys_max);
  // Processes up to `keys_max` keys that have changed or have not been loaded yet.
  void work(Instant now, const keyspace::View& view, size_t keys_max);
  // Returns the settings in the view, which are parsed only if the index does not have them.
  [[nodiscard]] v1::QueueSettings settings_of(const keyspace::View& view, ByteView queue) const;

  // Returns whether a task awaits this one, so that its end record must be written and kept.
  [[nodiscard]] bool is_awaited(const keyspace::View& view, const TaskName& name) const {
    return awaited_.is_awaited(view, name);
  }
  // Call this wherever the ownership key of a task is erased that may have been deleted under its worker.
  void add_end_of_deleted_child(const keyspace::View& view, const TaskName& name, CommandBuilder& command) const;

  // ---- The leader's decisions ----
  void set_leader_term(Term term);
  [[nodiscard]] Term term() const { return leader_term_; }
  struct Decision {
    uint64_t number = 0;
    std::string command;
  };
  // Returns the next command to propose, if this server is the leader and its previous command has completed.
  [[nodiscard]] std::optional<Decision> next_proposal(Instant now, const keyspace::View& view);
  void on_proposal_finished(Instant now, uint64_t number, ProposalOutcome outcome);
  [[nodiscard]] Instant next_deadline() const;
  void tick(Instant now) { pacer_.tick(now); }
  [[nodiscard]] bool has_decisions() const {
    return may_propose() &&
           (!queues_to_plan_.empty() || !tasks_to_clean_up_.empty() || !streaks_to_record_.empty() ||
            may_have_no_queue_ || enqueues_.has_unknown() || are_burials_due_ || !awaited_.vanished_tasks().empty());
  }

  // ---- The leader's own enqueues ----
  [[nodiscard]] bool may_assign_with_enqueue(const keyspace::View& view, const std::string& name) const;
  struct Enqueue {
    uint64_t number = 0;
    bool is_assigned = false;
  };
  // Call this for each enqueue that the leader proposes. If may_assign_with_enqueue() holds, pass the tasks, which must
  // be new and ready. It adds their assignments to the command if there is room for all of them.
  [[nodiscard]] Enqueue begin_enqueue(Instant now, const keyspace::View& view, const std::string& name,
                                      const std::vector<ByteView>& tasks, CommandBuilder& command);
  void finish_enqueue(uint64_t number, bool is_unknown) { enqueues_.finish(number, is_unknown); }

  // ---- Status and metrics ----
  struct Summary {
    size_t waiting = 0;
    size_t running = 0;
    size_t delayed = 0;
    size_t retrying = 0;  // these count as delayed too
    size_t blocked = 0;   // and so do these
    size_t workers = 0;
    size_t workers_without_permission = 0;
    uint64_t plain_puts = 0;  // since this server has loaded the queue
    bool is_paused = false;
    Instant waiting_since = kNever;    // the earliest time at which a waiting task could have started
    std::string longest_running_task;  // the name of the longest-running task; empty if none runs
    Revision longest_running_token{};  // the revision at which the longest-running task was assigned
    [[nodiscard]] Duration longest_wait(Instant now) const {
      return now > waiting_since ? now - waiting_since : Duration();
    }
  };
  // Returns nullopt if the queue does not exist or is still being loaded.
  [[nodiscard]] std::optional<Summary> summary(const std::string& queue) const;
  void for_each(const std::function<void(const std::string& queue, const Summary& summary)>& visit) const;
  // Returns whether the summaries include all entries that were applied.
  [[nodiscard]] bool is_current() const { return pending_changes_.empty(); }
  // As in QueueDescription. Both are empty unless tasks wait beside a free place.
  struct WaitReason {
    std::string_view reason;
    std::string_view message;
  };
  [[nodiscard]] WaitReason wait_reason(Instant now, const keyspace::View& view, const std::string& name) const;
  // It has room set aside for the tasks that run now.
  [[nodiscard]] ResultRoom result_room(const keyspace::View& view) const;
  // Returns how long the end record of a task that has run is to be kept, which is zero if there is no room for it.
  [[nodiscard]] uint64_t keep_ms_of_end(const keyspace::View& view, ByteView queue, const v1::QueueSettings& settings,
                                        const keyspace::KeyValue& task, size_t value_bytes) const;
  [[nodiscard]] bool keeps_results(ByteView queue) const;
  [[nodiscard]] WorkerTroubles workers_set_aside(Instant now, const std::string& queue) const;
  // These two are as in AttemptHistory. The queue must exist.
  [[nodiscard]] Duration failing_for(Instant now, const std::string& queue) const;
  [[nodiscard]] std::vector<AttemptHistory::Counts> attempts_by_minute(Instant now, const std::string& queue) const;
  // Returns up to `count` names from `from` on, of the tasks that wait for their retry or else of the other delayed
  // ones.
  [[nodiscard]] std::vector<std::string> delayed_tasks(const std::string& queue, bool are_retrying, ByteView from,
                                                       size_t count) const;
  // As QueueDescription.cycle. The queue must exist.
  [[nodiscard]] std::vector<std::string> find_cycle(const keyspace::View& view, const std::string& queue) const;
  [[nodiscard]] Duration age_of(Instant now, Revision revision) const { return revision_times_.age_of(now, revision); }
  void check_state(StateCheck& check) const;

 private:
  using Task = Backlog::Task;
  // The names point into Queue::running.
  using TasksByToken = std::set<std::pair<Revision, std::string_view>>;
  struct RunningTask {
    LeaseId lease;
    Revision token;
    TasksByToken::iterator by_token;
    uint32_t runs_among_max = 0;
  };
  using RunningTasks = std::unordered_map<std::string, RunningTask, keyspace::KeyHash, std::equal_to<>>;
  struct Queue {
    std::string settings_text;
    v1::QueueSettings settings;
    Backlog waiting;
    std::set<std::string, std::less<>> delayed;  // without the retrying ones
    std::set<std::string, std::less<>> retrying;
    // The tasks that are due but await others, or are about to die of them, by their create revisions.
    std::set<std::pair<Revision, std::string>> blocked;
    Instant weigh_at{};  // no sooner is it asked again whether awaited results hold it back
    // The waiting tasks that became ready after their put, at the end of a delay or of an attempt.
    std::map<std::string, Instant, std::less<>> ready_later;
    RunningTasks running;
    TasksByToken running_by_token;
    std::map<std::string, TaskLoss, std::less<>> losses;
    WorkerFailures failures;
    AttemptHistory attempts;
    StartWindow starts;
    size_t starts_in_flight = 0;
    uint64_t plain_puts = 0;
    bool is_loaded = false;
    bool may_have_results_due = false;  // it is in queues_with_results_due_
    // Returns why none of the waiting tasks may start, on any worker. It is empty if one may.
    [[nodiscard]] WaitReason why_none_starts(Instant now) const;
  };
  using QueueMap = std::map<std::string, Queue, KeyLess>;
  // A task that may have changed.
  struct Change {
    ByteView queue;
    ByteView task;
    Revision created;  // the task's create revision at the time of the event
    // These are set if an event has brought them, and then save a search.
    const keyspace::Key* task_key = nullptr;
    const keyspace::Key* owner_key = nullptr;
  };
  // A change that outlasts its entry.
  struct PendingChange {
    std::string queue;
    std::string task;
    Revision created;
  };
  struct InFlightChange {
    std::string queue;
    std::string task;
    LeaseId to;  // unset if the command does not assign the task
    uint32_t runs_among_max = 0;
    bool is_counted = false;  // in the queue's starts_in_flight and its backlog
  };
  using Scans = std::map<std::string, std::string>;  // the key at which to go on, by queue

  // ---- queues.cc ----
  [[nodiscard]] bool is_loading() const {
    return is_listing_queues_ || !owners_to_load_.empty() || !tasks_to_load_.empty();
  }
  [[nodiscard]] WorkerFailures::Who who(LeaseId lease) const { return {lease, consumers_.at(lease).record.worker}; }
  // Returns the task's record as it will be once its last loss is stored.
  [[nodiscard]] static std::optional<TaskRecord> record_with_loss(const keyspace::View& view,
                                                                  const QueueMap::value_type& entry,
                                                                  const keyspace::KeyValue& task);
  [[nodiscard]] QueueMap::iterator find_queue(ByteView name);
  void refresh_consumer(Instant now, const keyspace::View& view, LeaseId lease, bool loaded);
  [[nodiscard]] bool is_in_flight(ByteView queue, ByteView task) const;
  void queue_change(const Change& changed);
  size_t process_changes(const keyspace::View& view, size_t keys_max);
  void refresh_task(const keyspace::View& view, const Change& changed);
  void refresh_owner(const keyspace::View& view, QueueMap::value_type& entry, ByteView name, RunningTasks::iterator had,
                     const std::optional<keyspace::KeyValue>& task, const std::optional<keyspace::KeyValue>& owner);
  // Counts the attempt for or against its consumer. `owner` is the ownership key that it ran under.
  void count_attempt(Instant now, QueueMap::value_type& entry, ByteView task, Ending ending,
                     const keyspace::KeyValue& owner);
  void note_results_due(QueueMap::value_type& entry);
  void pay_for_result(Instant now, const keyspace::View& view, ByteView record_key);
  void note_streaks(QueueMap::value_type& entry);
  void remove_running_task(Queue& queue, RunningTasks::iterator task);
  void declare_queue(Instant now, ByteView name, ByteView settings);
  void forget_queue(ByteView name);
  void discard_tasks(QueueMap::value_type& entry);
  void list_queues(Instant now, const keyspace::View& view, size_t keys_max);
  void begin_loading(QueueMap::value_type& entry);
  void load_next_batch(const keyspace::View& view, size_t keys_max);

  // ---- assignment.cc ----
  struct Command;
  struct Choice {
    QueueMap::value_type* queue = nullptr;
    const Task* task = nullptr;
    // Zero unless the consumer should get the task only if no other can. The lowest one is preferred.
    uint32_t reluctance = 0;
    bool is_probe = false;
  };
  [[nodiscard]] bool may_propose() const {
    return leader_term_ != Term() && knows_all_owners_ && pacer_.may_propose() && pending_changes_.empty();
  }
  [[nodiscard]] std::optional<std::string> drop_abandoned_takes(Instant now) const;
  [[nodiscard]] std::optional<std::string> build_assignments(Instant now, const keyspace::View& view);
  void clean_up_tasks(Command& out);
  // Returns whether it has added anything to the command.
  [[nodiscard]] bool record_streaks(Command& out);
  void assign_in_turns(Command& out);
  // Returns whether the queue has a task that its limits allow to start. If only a rate does not, it sets a deadline.
  [[nodiscard]] bool may_start(Command& out, const QueueMap::value_type& entry);
  // Returns when a task may start as far as the room and the write rate for its result are concerned.
  [[nodiscard]] Instant results_allow_start_at(Command& out, const QueueMap::value_type& waiting);
  [[nodiscard]] static bool has_room_to_start(const keyspace::View& view, const ResultRoom& room,
                                              const QueueMap::value_type& entry);
  // Returns null unless the queue's namespace has a read rate.
  [[nodiscard]] RateLimit* delivery_rate_of(const keyspace::View& view, const std::string& queue);
  [[nodiscard]] Choice choose_for_set_aside(LeaseId lease, QueueMap::value_type& entry, const Command& out);
  [[nodiscard]] std::optional<Choice> choose_in_queue(LeaseId lease, const std::string& name, Command& out);
  [[nodiscard]] Choice choose_task(LeaseId lease, Command& out);
  // Assigns one task, or holds its line. Returns false if the queue has none that an available consumer can start.
  [[nodiscard]] bool assign_next(const std::string& name, Command& out);
  void assign(const Choice& choice, LeaseId lease, Command& out);
  // Puts the ownership key, with the guards of its task and its consumer. `put_at` is zero if the command puts the
  // task.
  void add_ownership(const std::string& key, Revision put_at, const std::string& queue, LeaseId lease,
                     std::set<LeaseId>& guarded_consumers, CommandBuilder& command);
  // Returns false, and holds the task's line, if it is a run that its schedule does not allow to start.
  [[nodiscard]] bool admit_run(const Choice& choice, Command& out);
  // Lets the held runs whose names have this prefix be considered again.
  void release_runs(ByteView prefix);

  // ---- parents.cc ----
  [[nodiscard]] static std::optional<v1::After> after_of(const keyspace::View& view, ByteView queue,
                                                         const keyspace::KeyValue& task);
  [[nodiscard]] bool note_if_blocked(const keyspace::View& view, QueueMap::value_type& entry,
                                     const keyspace::KeyValue& task);
  // Guards that the awaited tasks are finished. Returns false, and takes the task out of its line, if they are not.
  [[nodiscard]] bool admit_parent(const Choice& choice, Command& out);
  void bury_parents(Command& out);
  // Returns false if the task must die but cannot now.
  [[nodiscard]] bool try_to_bury(const TaskName& name, Command& out);
  // Returns whether it has added a record.
  [[nodiscard]] bool record_vanished_tasks(Command& out);
  void weigh_families(Command& out, const QueueMap::value_type& held_back);

  // ---- assignment_with_enqueue.cc ----
  [[nodiscard]] bool may_have_other_task_for(LeaseId lease) const;
  // Counts that many tasks at the least loaded consumers, and returns the consumer of each. It takes all or none.
  [[nodiscard]] std::vector<LeaseId> take_places(Instant now, const keyspace::View& view,
                                                 const QueueMap::value_type& entry, size_t count);
  void guard_earlier_starts(const std::string& name, CommandBuilder& command) const;

  // ---- queue_state_check.cc ----
  void check_running_tasks(StateCheck& check, const QueueMap::value_type& entry) const;
  void check_other_tasks(StateCheck& check, const QueueMap::value_type& entry) const;

  QueueMap queues_;
  QueueMap::iterator last_queue_ = queues_.end();  // the last result of find_queue()
  std::set<std::string, KeyLess> queues_to_plan_;  // queues that gained tasks or capacity
  Consumers consumers_{queues_to_plan_};
  std::vector<Change> changes_in_entry_;
  std::deque<PendingChange> pending_changes_;
  // The losses of the current entry by session. Their `tasks` are known only after its last event.
  std::map<LeaseId, std::vector<TaskLoss*>> losses_in_entry_;
  bool has_skipped_events_ = false;  // of the entry that is being applied
  // The ownership keys whose task was deleted, and the cancelled tasks whose worker has stopped.
  std::set<std::pair<std::string, std::string>> tasks_to_clean_up_;
  // The queues that keep results and may have running tasks. Most queues are idle, and a command must not visit them.
  std::vector<QueueMap::value_type*> queues_with_results_due_;
  AwaitedTasks awaited_;
  // Some may have been saved since. A command that fails to bury one has it listed again.
  std::set<std::pair<std::string, std::string>> parents_to_bury_;
  std::pair<std::string, std::string> next_parent_to_bury_;
  bool are_burials_due_ = false;
  Instant bury_again_at_ = kNever;
  RevisionTimes revision_times_;
  Instant changed_at_{};  // of the last entry or slice of work
  Garbage garbage_;

  const SessionsBackend& backend_;
  WorkerPermissionCheck may_work_;
  AgreedTime agreed_time_;
  std::set<std::pair<std::string, std::string>> held_runs_;  // a task of each held line, and its queue
  Instant release_runs_at_ = kNever;
  Term leader_term_;
  // A command's events must fit into the watchers' queues (keyspace/common/limits.h).
  DecisionPacer pacer_{keyspace::kQueuedRevisionEventsMax};
  std::vector<InFlightChange> in_flight_changes_;
  // Its places are free again, but it may still be applied. An enqueue has no guard against that, as the next command
  // has.
  bool is_last_command_unknown_ = false;
  EnqueuesInFlight enqueues_{consumers_};
  std::set<std::pair<Instant, std::string>> rate_deadlines_;  // also for the end of a rest
  std::set<std::string, std::less<>> streaks_to_record_;  // queues whose records of failing consumers may be outdated
  std::set<std::string, KeyLess> passed_over_queues_;     // queues that a consumer with room has passed over
  // Pacing the assignments, and not the messages, delays nothing else on a worker's stream.
  std::map<keyspace::NamespaceId, RateLimit> delivery_rates_;
  // Results get the write rate once more, or a producer that waits for the rate would keep its own tasks from starting.
  std::map<keyspace::NamespaceId, RateLimit> result_rates_;
  std::map<keyspace::NamespaceId, std::string> last_served_queues_;
  keyspace::NamespaceId last_served_namespace_;
  std::string next_queue_to_clean_up_;
  bool may_have_no_queue_ = false;  // if so, the sequencer's record has to go

  // These fields track the progress of a rebuild.
  bool is_listing_queues_ = false;
  bool knows_all_owners_ =
      false;  // the running tasks of all queues are loaded, so the consumers' task counts are correct
  std::string next_key_to_list_;
  Scans owners_to_load_;
  Scans tasks_to_load_;
  std::string last_loaded_queue_;
};

}  // namespace conclave::coordination
