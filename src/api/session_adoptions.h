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

  void on_applied(node::RequestId request_id, const keyspace::Reply&) override { end(request_id); }
  void on_refused(node::RequestId request_id, keyspace::ErrorId) override { end(request_id); }

 private:
  void end(node::RequestId request_id) { sessions_.erase(writes_.extract(request_id).mapped()); }

  Context& context_;
  std::map<node::RequestId, SessionId> writes_;
  std::set<SessionId> sessions_;  // the sessions with a write in flight
};

}  // namespace conclave::api
