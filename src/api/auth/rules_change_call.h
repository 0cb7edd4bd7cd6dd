// The base of the calls that change users, roles or namespaces.
#pragma once

#include "access/change.h"
#include "api/call/call.h"

namespace conclave::api {

// A subclass starts it with read(). It then proposes the change, and plans it again after a conflict with another.
class RulesChangeCall : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  // It ends the call if the change is not possible.
  virtual void plan(access::Change& change) = 0;
  virtual void succeed() = 0;

 private:
  void on_state_readable() final;
  void applied(const keyspace::Reply& reply) final;
};

}  // namespace conclave::api
