// Queues. A task is a key, and the leader assigns the oldest one to the consumer with the fewest tasks.
#pragma once

#include "coordination/queue/queues.h"
#include "coordination/session/primitive.h"
#include "coordination/work/session_items.h"
#include "coordination/work/worker_review.h"

namespace conclave::coordination {

class QueuePrimitive final : public Primitive {
 public:
  QueuePrimitive(const SessionParts& parts, SessionItems& items);
  [[nodiscard]] const Queues& queues() const { return queues_; }
  void reload(ByteView queue) { queues_.reload(queue); }

  void on_applied(Instant now, const keyspace::Applied& applied) override;
  void rebuild() override { queues_.begin_rebuild(); }
  void on_access_changed() override { review_.begin(); }
  void on_outage(Instant now) override { queues_.on_outage(now); }
  void set_leader_term(Term term) override { queues_.set_leader_term(term); }
  [[nodiscard]] std::optional<Proposal> next_proposal(Instant now) override;
  [[nodiscard]] Instant next_deadline() const override { return queues_.next_deadline(); }
  void tick(Instant now) override { queues_.tick(now); }
  [[nodiscard]] bool has_work() const override;
  void work(Instant now) override;
  void describe(StreamId stream, SessionId session, const v1::AttachSession& request,
                v1::SessionAttached& out) override;
  void add_metrics(const keyspace::Store& store, Instant now, std::string& out) const override;
  // Returns how much longer the timer must run, because it keeps a result that is awaited.
  [[nodiscard]] Duration extension_of_timer(ByteView key) const;
  void check_state(StateCheck& check) const { queues_.check_state(check); }

 private:
  void follow_events(Instant now, const keyspace::Applied& applied);

  const CoordinatorOptions& options_;
  SessionsBackend& backend_;
  Operations& operations_;
  Queues queues_;
  WorkerReview review_;
};

}  // namespace conclave::coordination
