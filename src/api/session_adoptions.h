// A session that was opened before access control was enabled has no user. The first caller that shows both its secret
// and valid credentials becomes its user, so that enabling ends nobody's locks.
#pragma once

#include <map>
#include <set>

#include "api/context.h"

namespace conclave::api {

class SessionAdoptions final : public Waiter {
 public:
  explicit SessionAdoptions(Context& context) : context_(context) {}
  SessionAdoptions(const SessionAdoptions&) = delete;
  SessionAdoptions& operator=(const SessionAdoptions&) = delete;
  ~SessionAdoptions() override;

  // Makes `user` the session's user unless it has one. If the write fails, the session's next request tries again.
  void offer(SessionId session, access::UserId user);

  void on_applied(node::Ticket ticket, const keyspace::Reply&) override { end(ticket); }
  void on_refused(node::Ticket ticket, keyspace::ErrorId) override { end(ticket); }

 private:
  void end(node::Ticket ticket) { sessions_.erase(writes_.extract(ticket).mapped()); }

  Context& context_;
  std::map<node::Ticket, SessionId> writes_;
  std::set<SessionId> sessions_;  // the sessions with a write in flight
};

}  // namespace conclave::api
