#include "sim/coordination/session_operator.h"

#include <fmt/format.h>

#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

// An impatient operator cancels a forced release after this time on average, which is mostly within the grace period.
constexpr Duration kMeanOperatorPatience = std::chrono::milliseconds(200);

}  // namespace

std::string SessionOperator::next_note() {
  return fmt::format("note {}", ++note_counter_);
}

void SessionOperator::do_random_action(SessionOwner& owner) {
  const uint64_t draw = random_.below(16);
  if (draw == 0) {
    kill_session(owner.id());
  } else if (const std::optional<client::HeldClaim> held = owner.draw_held_claim(); held && draw < 9) {
    // Sometimes use a wrong token, which must have no effect.
    force_release(held->name, random_.chance(1, 10) ? held->token - 1 : held->token);
  } else if (held) {
    request(held->name);
  }
}

void SessionOperator::kill_session(int64_t session) {
  ++context_.result.counts["kills of sessions asked for"];
  context_.log_verbose(fmt::format("{:x} is to be killed", session));
  context_.layers.operators().note_kill_request(session);
  v1::KillSession request;
  request.set_session(session);
  context_.cluster.call(context_.cluster.pick_server(), "/conclave.v1.Sessions/Kill", request,
                        [this, session](const NodeResponse& answer) {
                          if (answer.is_ok()) context_.layers.note_session_killed(session);
                        });
}

void SessionOperator::request(const std::string& name) {
  ++context_.result.counts["releases asked for"];
  const std::string note = next_note();
  context_.log_verbose(fmt::format("{} is to be released: {}", name, note));
  context_.layers.operators().note_request(name, note);
  v1::RequestReleaseOfLock request;
  request.set_name(name);
  request.set_note(note);
  context_.cluster.call(context_.cluster.pick_server(), "/conclave.v1.Locks/RequestRelease", request);
}

void SessionOperator::force_release(const std::string& name, int64_t token) {
  v1::ForceReleaseLock request;
  request.set_name(name);
  request.set_token(token);
  request.set_reason(next_note());
  request.set_now(random_.coin());
  ++context_.result.counts["forced releases asked for"];
  context_.log_verbose(fmt::format("{} with token {} is to be forced{}: {}", name, token, request.now() ? " now" : "",
                                   request.reason()));
  context_.layers.operators().note_force_request(name, token, request.reason());
  const auto done = [this, name, token](const NodeResponse& answer) {
    if (!answer.is_ok() || !parse_answer<v1::Released>(answer.message).held()) return;
    context_.layers.note_force_released(context_.layers.claims().key_with_token(name, token), token);
  };
  const NodeCluster::CallId call =
      context_.cluster.call(context_.cluster.pick_server(), "/conclave.v1.Locks/ForceRelease", request, done);
  if (request.now() || !random_.chance(1, 4)) return;
  context_.world.scheduler().schedule(context_.world.now() + random_.exponential(kMeanOperatorPatience),
                                      [this, call] { context_.cluster.cancel(call); });
}

}  // namespace conclave::sim
