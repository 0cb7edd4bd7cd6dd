// Follows the queues, whose names begin with "queue", through the committed history, and sums up each command for their
// checkers (queue_checks.h). It reads keys and the names of records, and shares no logic with the servers.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "conclave/v1/session.pb.h"
#include "coordination/work/queue_records.h"
#include "sim/coordination/checks/ownership_beliefs.h"
#include "sim/coordination/checks/settings_history.h"
#include "sim/node/node_check.h"

namespace conclave::sim {

class QueueHistory final : public NodeCheck::Observer {
 public:
  using Name = OwnershipBeliefs::Name;
  struct Task {
    int64_t create_revision = 0;
    int64_t mod_revision = 0;
    LogIndex put_at;
    bool is_stopping = false;  // it was cancelled while it ran, and waits for its worker to stop
  };
  struct Owner {
    int64_t token = 0;
    LeaseId lease;
    LogIndex assigned_at;
    Instant assigned_in_term{};  // when that term began
  };
  enum class Author : uint8_t { kSession, kLeader, kOperator, kEtcdClient };

  // What one command did.
  struct Step {
    NodeCheck::AppliedCommand command;
    Author author = Author::kEtcdClient;
    const v1::SessionRequest* request = nullptr;  // the session's request, if it is about tasks
    std::map<Name, std::optional<Task>> put;      // with the version that each put replaced
    std::map<Name, Task> deleted;
    std::map<Name, Owner> assigned;
    std::map<Name, Owner> released;
    std::set<Name> stopped;                // cancelled under their owner, which also counts as a put
    std::map<LeaseId, bool> ended_leases;  // true if the lease expired or was killed

    LogIndex requested_after;  // the last command that was committed when the request was first sent

    [[nodiscard]] bool is_decision() const { return command.header.term != Term(); }
    // Returns the result with which the request completes the task, or null if it does not.
    [[nodiscard]] const std::string* completion_of(const Name& name) const;
    // Returns the token under which the request reports on the task or gives it back, or zero.
    [[nodiscard]] int64_t reported_token(const Name& name) const;
    [[nodiscard]] bool is_dead_lettered(const Name& name) const;
    // Returns whether the command wrote or erased the task's record with this prefix.
    [[nodiscard]] bool changes_record(std::string_view prefix, const Name& name) const;
  };

  // Calls `on_step` after each command. Tasks, owners and delays are then as the command left them, while consumers and
  // settings are as it found them.
  QueueHistory(NodeCheck& check, std::function<void(const Step&)> on_step);

  void on_command(const NodeCheck::AppliedCommand& command) override;
  void on_event(int64_t revision, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId lease, bool expired) override { step_.ended_leases[lease] = expired; }
  void on_command_end() override;
  void note_request(int64_t session, const v1::SessionRequest& request);
  // Returns null unless the request is about tasks.
  [[nodiscard]] const v1::SessionRequest* find_request(int64_t session, uint64_t sequence) const;

  [[nodiscard]] const std::map<Name, Task>& tasks() const { return tasks_; }
  [[nodiscard]] const std::map<Name, Owner>& owners() const { return owners_; }
  [[nodiscard]] size_t count_owned_by(LeaseId lease) const;
  [[nodiscard]] const std::map<LeaseId, coordination::ConsumerRecord>& consumers() const { return consumers_; }
  [[nodiscard]] const std::map<std::string, SettingsHistory>& all_settings() const { return settings_; }
  [[nodiscard]] const SettingsHistory& settings(const std::string& queue) const;
  // Returns whether the servers have recorded a delay for the task, and have not ended it yet.
  [[nodiscard]] bool is_delayed(const Name& name) const { return timers_.contains(name); }
  // A server that lags may have missed the successes between the worker's failures, so all of those count here.
  [[nodiscard]] bool may_be_set_aside(const std::string& queue, LeaseId lease) const;
  // Returns the task that a record with this prefix is about.
  [[nodiscard]] static std::optional<Name> task_of_record(std::string_view prefix, std::string_view record);

  // Reports a violation that concerns one task.
  void report(const Name& name, const std::string& what) const;

 private:
  void on_owner_key_event(int64_t revision, const Name& name, const NodeCheck::Event& event);
  void update_delays();
  void update_consumers();
  void count_failures();

  NodeCheck& check_;
  const std::function<void(const Step&)> on_step_;
  Step step_;
  std::map<std::pair<int64_t, uint64_t>, v1::SessionRequest> requests_;  // keyed by session and sequence
  std::map<std::pair<int64_t, uint64_t>, LogIndex> requested_after_;
  std::map<Name, Task> tasks_;
  std::map<Name, Owner> owners_;
  std::map<LeaseId, coordination::ConsumerRecord> consumers_;
  std::map<std::string, SettingsHistory> settings_;
  std::map<std::string, std::string> changed_settings_;  // by the current command
  std::map<LeaseId, std::string> worker_names_;
  std::map<Name, uint32_t> failures_;  // by queue and worker
  std::set<Name> timers_;
};

}  // namespace conclave::sim
