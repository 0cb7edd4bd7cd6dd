// A session that was opened before access control was enabled has no user. The first caller that presents its secret
// and valid credentials becomes its user, so that enabling access control does not cost any client its locks.
#pragma once

#include <map>
#include <set>

#include "api/call/context.h"

namespace conclave::api {

class SessionAdoptions final : public Waiter {
 public:
  explicit SessionAdoptions(Context& context) : context_(context) {}
  SessionAdoptions(const SessionAdoptions&) = delete;
  SessionAdoptions& operator=(const SessionAdoptions&) = delete;
  ~SessionAdoptions() override;

  // Makes `user` the session's user unless it has one. If the write fails, the session's next request tries again.
  void adopt_if_unowned(SessionId session, access::UserId user);

  void on_applied(node::RequestId request_id, const keyspace::Reply&) override { end(request_id); }
  void on_refused(node::RequestId request_id, keyspace::ErrorId) override { end(request_id); }

 private:
  void end(node::RequestId request_id) {
    sessions_being_adopted_.erase(sessions_by_request_.extract(request_id).mapped());
  }

  Context& context_;
  std::map<node::RequestId, SessionId> sessions_by_request_;
  std::set<SessionId> sessions_being_adopted_;  // the sessions with a write in flight
};

}  // namespace conclave::api
