// Tells the sessions that keep a follower busy that they would be faster at the leader, where an operation saves the
// way there and back. Their libraries then ask the leader whether it has time to spare (SessionBusy in session.proto).
#pragma once

#include <cstddef>
#include <unordered_map>

#include "coordination/session/primitive.h"

namespace conclave::coordination {

class BusySessions final : public Primitive {
 public:
  explicit BusySessions(const SessionParts& parts) : options_(parts.options), registry_(parts.registry) {}

  void on_operation(Instant now, SessionId session, const v1::SessionRequest& request);

  void on_applied(Instant /*now*/, const keyspace::Applied& /*applied*/) override {}
  void on_outage(Instant now) override;
  void set_leader_term(Term term) override { is_leader_ = term != Term(); }
  [[nodiscard]] bool has_work() const override { return false; }
  void work(Instant /*now*/) override {}
  void describe(StreamId stream, SessionId session, const v1::AttachSession& request,
                v1::SessionAttached& out) override;
  void forget(SessionId session) override { sessions_.erase(session); }

 private:
  struct Session {
    StreamId stream = 0;
    Instant window_began{};
    size_t operations = 0;    // in that window
    size_t busy_windows = 0;  // in a row, before it
    Instant next_hint_at{};
  };

  const CoordinatorOptions& options_;
  StreamRegistry& registry_;
  std::unordered_map<SessionId, Session> sessions_;  // those whose clients can move
  Instant next_hint_at_{};
  bool is_leader_ = false;
};

}  // namespace conclave::coordination
