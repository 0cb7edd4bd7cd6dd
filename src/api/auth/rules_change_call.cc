#include "api/auth/rules_change_call.h"

namespace conclave::api {

void RulesChangeCall::on_state_readable() {
  access::Change change(rules());
  plan(change);
  if (!is_open()) return;
  if (change.is_no_op()) {
    succeed();
  } else {
    write(change.command());
  }
}

void RulesChangeCall::applied(const keyspace::Reply& reply) {
  if (reply.error == keyspace::ErrorId::kGuardFailed) return on_state_readable();
  if (reply.error != keyspace::ErrorId::kNone) return fail(reply.error);
  succeed();
}

}  // namespace conclave::api
