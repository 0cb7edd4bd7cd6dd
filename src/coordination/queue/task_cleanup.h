// Erases the records of tasks that were deleted or put again. Any etcd client can do that, also in a queue that is not
// declared, so the records cannot go in the same command. Nothing depends on how soon they go: a record that does not
// apply to its task is ignored (task_records.h).
//
// It also marks the dead letters whose name is in use again, and shortens the results of a queue whose keep_result was
// lowered.
//
// Every server finds such records, so that a new leader need not search. Only the leader proposes their erasure.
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

#include "coordination/common/command_builder.h"
#include "coordination/common/decision_pacer.h"
#include "coordination/queue/queues.h"
#include "coordination/session/primitive.h"
#include "coordination/timer/timers.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/task_attachments.h"

namespace conclave::coordination {

class TaskCleanup final : public Primitive {
 public:
  TaskCleanup(const SessionParts& parts, const Queues& queues, const Timers& timers);
  [[nodiscard]] bool has_records_in(ByteView queue) const { return queues_with_records_.contains(queue); }
  // Checks all records of one queue again.
  void reload(ByteView queue);

  void on_applied(Instant now, const keyspace::Applied& applied) override;
  void rebuild() override;
  void set_leader_term(Term term) override { is_leader_ = term != Term(); }
  [[nodiscard]] std::optional<Proposal> next_proposal(Instant now) override;
  [[nodiscard]] Instant next_deadline() const override { return pacer_.next_deadline(); }
  void tick(Instant now) override { pacer_.tick(now); }
  [[nodiscard]] bool has_work() const override;
  void work(Instant now) override;

 private:
  using Name = std::pair<std::string, std::string>;  // the queue and the task

  [[nodiscard]] bool has_decisions() const { return is_leader_ && pacer_.may_propose() && !tasks_to_clean_.empty(); }
  void on_record(const keyspace::RecordChange& change);
  void sweep(size_t records_max);
  void check(const TaskName& name);
  // Returns false if the task's records need no change.
  [[nodiscard]] bool add_cleanup(const TaskName& name, CommandBuilder& command) const;
  [[nodiscard]] bool add_shortening(const TaskName& name, CommandBuilder& command) const;
  [[nodiscard]] bool add_superseded_mark(const TaskName& name, const keyspace::KeyValue& task,
                                         CommandBuilder& command) const;
  void on_declaration(const keyspace::Version& event);

  const CoordinatorOptions& options_;
  SessionsBackend& backend_;
  const Queues& queues_;
  const Timers& timers_;
  Instant now_;  // of the current slice of work or proposal
  // The keys of other queues cost only a look-up here.
  std::set<std::string, std::less<>> queues_with_records_;
  std::set<std::string> queues_with_fewer_records_;
  std::deque<Name> tasks_to_check_;
  std::set<Name> tasks_to_clean_;
  std::string next_queue_to_clean_;  // Namespaces take turns at being the first in a command.

  // A sweep checks all records with a prefix. This has the key at which each goes on, by its prefix.
  std::map<std::string, std::string> sweeps_;

  bool is_leader_ = false;
  DecisionPacer pacer_;
};

}  // namespace conclave::coordination
