#include "api/auth/rules_change_call.h"

#include "node/replica.h"

namespace conclave::api {
namespace {

// A new cluster needs a moment to reach its feature level, so a change waits this long for it.
constexpr Duration kFeatureLevelTimeout = std::chrono::seconds(2);
constexpr Duration kFeatureLevelPollInterval = std::chrono::milliseconds(50);

}  // namespace

void RulesChangeCall::on_state_readable() {
  access::Change change(rules());
  plan(change);
  if (!is_open()) return;
  if (change.is_no_op()) {
    succeed();
  } else if (context().replica().feature_level() >= feature_level_) {
    write(change.command());
  } else if (feature_level_polls_++ < kFeatureLevelTimeout / kFeatureLevelPollInterval) {
    context().timers().set(*this, context().now() + kFeatureLevelPollInterval);
  } else {
    fail_for_feature_level();
  }
}

void RulesChangeCall::applied(const keyspace::Reply& reply) {
  if (reply.error == keyspace::ErrorId::kGuardFailed) return on_state_readable();
  if (reply.error != keyspace::ErrorId::kNone) return fail(reply.error);
  succeed();
}

void RulesChangeCall::on_closed() {
  context().timers().stop(*this);
  UnaryCall::on_closed();
}

}  // namespace conclave::api
