// Indexes the tasks and consumers of all queues, and assigns the oldest waiting task to the consumer with the fewest
// tasks. Every server maintains the index, so that it can report status and take over at once. Only the leader proposes
// commands, one at a time.
//
// As in pools.h, events only queue the names of changed tasks, which are read from the keyspace later.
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
#include "coordination/pool/may_work.h"
#include "coordination/proposal_outcome.h"
#include "coordination/queue/queue_records.h"
#include "coordination/revision_times.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class CommandBuilder;

class Queues {
 public:
  explicit Queues(WorkerPermissionCheck may_work = allow_all_workers) : may_work_(std::move(may_work)) {}

  // ---- The index ----
  // Clears the index. work() then reloads it in batches, and entries may be applied between batches.
  void begin_rebuild();
  [[nodiscard]] bool needs_events() const { return !queues_.empty(); }
  void record_revision_time(Instant now, Revision revision) { revision_times_.record_revision(now, revision); }
  // Queues the task that the event changed. `ended` is true if the event's entry ended leases.
  void on_event(const keyspace::Version& event, bool ended);
  void on_record(const keyspace::View& view, ByteView key);
  [[nodiscard]] bool has_work() const { return !pending_changes_.empty() || is_loading(); }
  // Processes the queued changes after an entry. A backlog of more than `keys_max` is left to work().
  void after_entry(const keyspace::View& view, size_t keys_max);
  // Processes up to `keys_max` keys that have changed or have not been loaded yet.
  void work(const keyspace::View& view, size_t keys_max);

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
  [[nodiscard]] Instant next_deadline() const { return leader_term_ == Term() ? kNever : retry_at_; }
  [[nodiscard]] bool has_decisions() const {
    return may_propose() && retry_at_ == kNever && (!queues_to_plan_.empty() || !tasks_to_clean_up_.empty());
  }

  // ---- Status and metrics ----
  struct Summary {
    size_t waiting = 0;
    size_t running = 0;
    size_t delayed = 0;
    size_t workers = 0;
    Revision oldest;                   // the create revision of the oldest waiting task; zero if none waits
    std::string longest_running_task;  // the name of the longest-running task; empty if none runs
    Revision longest_running_token{};  // the revision at which the longest-running task was assigned
  };
  // Returns nullopt if the queue does not exist or is still being loaded.
  [[nodiscard]] std::optional<Summary> summary(const std::string& queue) const;
  void for_each(const std::function<void(const std::string& queue, const Summary& summary)>& visit) const;
  [[nodiscard]] Duration age_of(Instant now, Revision revision) const { return revision_times_.age_of(now, revision); }

 private:
  struct Task {
    Revision created;
    std::string name;
    friend auto operator<=>(const Task&, const Task&) = default;
  };
  struct RunningTask {
    LeaseId lease;
    Revision token;
  };
  struct Queue {
    std::set<Task> waiting;
    std::set<std::string, std::less<>> delayed;
    std::map<std::string, RunningTask, std::less<>> running;
    std::set<std::pair<Revision, std::string>> running_by_token;  // the running tasks, ordered by fencing token
    // Counts the failed attempts of tasks whose worker was lost. The count is stored when the task is next assigned.
    std::map<std::string, uint32_t, std::less<>> lost_task_attempts;
    bool is_loaded = false;
  };
  struct Consumer {
    ConsumerRecord record{.capacity = 0};  // the capacity is zero while the consumer has no record
    LogIndex record_written_at;
    uint32_t running = 0;
    uint32_t assignments_in_flight = 0;  // tasks assigned by the command in flight
    std::optional<uint32_t> rank;        // the task count under which available_consumers_ lists this consumer
  };
  struct PendingChange {
    std::string queue;
    std::string task;             // empty if the queue's declaration changed
    Revision created;             // the task's create revision at the time of the event
    bool is_worker_lost = false;  // the session that was running the task has ended
  };
  struct InFlightChange {
    std::string queue;
    std::string task;
    LeaseId to;  // unset for a clean-up, which assigns nothing
  };
  enum class LoadPhase : uint8_t { kTasks, kOwners, kFailures, kDelays };

  [[nodiscard]] bool is_loading() const { return is_listing_queues_ || !queues_to_load_.empty(); }
  [[nodiscard]] bool may_propose() const {
    return leader_term_ != Term() && is_fully_loaded_ && !has_command_in_flight_ && pending_changes_.empty();
  }
  void queue_change(PendingChange changed);
  size_t process_changes(const keyspace::View& view, size_t keys_max);
  void refresh_task(const keyspace::View& view, const PendingChange& changed);
  void refresh_queue(const keyspace::View& view, const std::string& name);
  void list_queues(const keyspace::View& view, size_t keys_max);
  void load_next_batch(const keyspace::View& view, size_t keys_max);
  void begin_load_phase(LoadPhase phase);
  void remove_running_task(Queue& queue, const std::string& task);
  // Updates the consumer's rank after its counts changed. Erases a consumer that has no capacity and no tasks.
  void reindex_consumer(LeaseId lease);
  void remove_from_available(LeaseId lease, Consumer& consumer);
  void set_record(LeaseId lease, Consumer& consumer, ConsumerRecord record);

  [[nodiscard]] bool has_waiting_task(const std::string& queue) const;
  struct Command;
  void clean_up_deleted_tasks(const keyspace::View& view, Command& out);
  // Assigns one task. Returns false if the queue has no waiting task or no available consumer.
  [[nodiscard]] bool assign_task(const keyspace::View& view, const std::string& name, Command& out);
  void move_to_dead_letter_queue(const keyspace::View& view, const std::string& name, const Task& task, Command& out);

  std::map<std::string, Queue, std::less<>> queues_;
  std::map<LeaseId, Consumer> consumers_;
  // For each queue, lists the consumers with spare capacity, ordered by their number of tasks.
  std::map<std::string, std::set<std::pair<uint32_t, LeaseId>>, std::less<>> available_consumers_;
  std::map<std::string, size_t, std::less<>> consumer_counts_;
  std::deque<PendingChange> pending_changes_;
  // deleted tasks whose ownership key or records must be cleaned up
  std::set<std::pair<std::string, std::string>> tasks_to_clean_up_;
  RevisionTimes revision_times_;

  WorkerPermissionCheck may_work_;
  Term leader_term_;
  std::set<std::string> queues_to_plan_;  // queues that gained tasks or capacity
  bool has_command_in_flight_ = false;
  std::vector<InFlightChange> in_flight_changes_;
  uint64_t command_number_ = 0;
  size_t batch_events_max_ = keyspace::kQueuedRevisionEventsMax;  // the maximum number of events in the next command
  Instant retry_at_ = kNever;

  // These fields track the progress of a rebuild.
  bool is_listing_queues_ = false;
  bool is_fully_loaded_ = false;  // the index is fully loaded, so the consumers' task counts are correct
  std::string next_key_to_list_;
  std::deque<std::string> queues_to_load_;
  LoadPhase load_phase_ = LoadPhase::kTasks;
  std::string next_key_to_load_;
};

}  // namespace conclave::coordination
