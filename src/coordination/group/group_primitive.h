// Groups. A member is a key on its session's lease, so the leader decides nothing.
#pragma once

#include "coordination/claims/session_members.h"
#include "coordination/session/primitive.h"

namespace conclave::coordination {

class GroupPrimitive final : public Primitive {
 public:
  explicit GroupPrimitive(const SessionParts& parts);
  [[nodiscard]] SessionMembers& members() { return members_; }

  void on_applied(Instant now, const keyspace::Applied& applied) override;
  [[nodiscard]] bool has_work() const override { return members_.has_work(); }
  void work(Instant /*now*/) override { members_.work(options_.rechecks_per_turn); }

  void describe(StreamId /*stream*/, SessionId session, const v1::AttachSession& request,
                v1::SessionAttached& out) override {
    members_.describe(session, request, out);
  }
  void forget(SessionId session) override { members_.forget(session); }

 private:
  const CoordinatorOptions& options_;
  SessionMembers members_;
};

}  // namespace conclave::coordination
