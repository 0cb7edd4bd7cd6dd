// Keeps new work from a worker whose connection has closed. The leader sees only renewals, so the server that had the
// worker's last stream marks it as *away* (pool_records.h). That ends nothing, and the worker keeps what it has.
//
// A mark can be late, since the worker may have attached elsewhere by then. So every server erases the marks of the
// sessions that have a stream there, when they attach and when it applies a mark.
#pragma once

#include <set>
#include <vector>

#include "coordination/common/decision_pacer.h"
#include "coordination/session/primitive.h"

namespace conclave::coordination {

class AwayMarks final : public Primitive {
 public:
  explicit AwayMarks(const SessionParts& parts);

  void on_applied(Instant now, const keyspace::Applied& applied) override;
  void on_attached(SessionId session) override;
  void on_stream_closed(StreamId stream) override;
  [[nodiscard]] Instant next_deadline() const override;
  void tick(Instant now) override;
  [[nodiscard]] bool has_work() const override;
  void work(Instant now) override;

 private:
  // Returns whether the session's mark needs a change, and adds that.
  [[nodiscard]] bool add_change(SessionId session, CommandBuilder& command) const;
  void write_batch();

  SessionsBackend& backend_;
  PendingRequests& pending_;
  StreamRegistry& registry_;
  std::vector<SessionId> just_closed_;
  std::set<SessionId> gathered_;  // the workers among those, until `gather_until_`
  Instant gather_until_ = kNever;
  std::set<SessionId> to_review_;
  DecisionPacer pacer_;
};

}  // namespace conclave::coordination
