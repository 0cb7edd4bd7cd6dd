// Checks task queues, whose names begin with "queue", against the committed history:
// - A task exists until its owner completes it, it moves to the dead-letter queue, or a user deletes it.
// - A task that is put again must be completed in its new version, and a late report from a previous owner is ignored.
// - Older tasks are assigned first, and no consumer exceeds its capacity.
// - Two workers never both believe they own a task, unless a session was revoked or killed.
// - Take returns only tasks that were assigned to its session.
// - In the end no task waits while a consumer has spare capacity.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "conclave/v1/session.pb.h"
#include "coordination/queue/queue_records.h"
#include "sim/coordination/checks/ownership_beliefs.h"
#include "sim/node/node_check.h"

namespace conclave::sim {

class QueueCheck final : public NodeCheck::Observer {
 public:
  struct Options {
    bool unbounded_clock_drift = false;
  };
  // Registers itself as an observer of `check`, which must outlive the run.
  QueueCheck(NodeCheck& check, const Options& options) : check_(check), options_(options) { check.add_observer(*this); }

  void on_command(const NodeCheck::AppliedCommand& command) override;
  void on_event(int64_t revision, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId lease, bool expired) override;

  // ---- Worker actions ----
  void note_request(int64_t session, const v1::SessionRequest& request);
  void note_taken(int64_t session, const v1::TasksTaken& taken);
  // These record that a worker starts and stops working on a task. `owner` must stay alive in between.
  void note_work_started(const std::string& queue, const std::string& task, int64_t token, int64_t session,
                         const OwnershipBeliefs::ClientView& owner);
  void note_work_stopped(const std::string& queue, const std::string& task, int64_t token);

  // Describes a task that waits although a consumer has spare capacity, or returns "".
  [[nodiscard]] std::string describe_pending_assignment() const;
  [[nodiscard]] uint64_t assigned_count() const { return assigned_count_; }
  [[nodiscard]] uint64_t done() const { return done_count_; }
  [[nodiscard]] uint64_t done_by_transaction_count() const { return done_by_transaction_count_; }
  [[nodiscard]] uint64_t dead_lettered_count() const { return dead_lettered_count_; }

 private:
  using Name = OwnershipBeliefs::Name;
  struct Task {
    int64_t create_revision = 0;
    int64_t mod_revision = 0;
    bool was_never_assigned = true;  // the task has never been assigned or delayed
  };
  struct Owner {
    int64_t token = 0;
    LeaseId lease;
  };
  // A worker's report that it completed, failed or returned a task.
  struct TaskReport {
    enum class Kind : uint8_t { kDone, kFailed, kGivenBack } kind = Kind::kDone;
    Name name;
    int64_t token = 0;
  };
  void on_owner_key_event(int64_t revision, const Name& name, const NodeCheck::Event& event);
  void on_assigned(const Name& name, const Owner& owner);
  void check_last_command();
  void check_task_deletion(const Name& name);
  void check_task_release(const Name& name, const Owner& owner);
  [[nodiscard]] bool is_delayed(const Name& name, const Task& task) const;
  [[nodiscard]] const TaskReport* current_report() const;
  [[nodiscard]] size_t count_owned_by(LeaseId lease) const;

  NodeCheck& check_;
  const Options options_;
  NodeCheck::AppliedCommand current_command_;
  std::map<Name, Task> tasks_;
  std::map<Name, Owner> owners_;
  std::map<std::pair<Name, int64_t>, LeaseId> assignments_;  // every assignment so far, keyed by task and token
  std::map<LeaseId, coordination::ConsumerRecord> consumers_;
  std::map<Name, Revision> delayed_tasks_;  // each delayed task's create revision, or zero
  std::set<LeaseId> revoked_leases_;        // leases that were revoked or killed, as opposed to expired
  std::map<std::pair<int64_t, uint64_t>, TaskReport> reports_;
  OwnershipBeliefs beliefs_;
  uint64_t assigned_count_ = 0;
  uint64_t done_count_ = 0;
  uint64_t done_by_transaction_count_ = 0;
  uint64_t dead_lettered_count_ = 0;

  // The tasks that the last command deleted or released, which are still to be checked.
  std::map<Name, Task> ended_tasks_;
  std::map<Name, Owner> released_owners_;
  std::set<Name> dead_lettered_tasks_;  // tasks moved to the dead-letter queue
};

}  // namespace conclave::sim
