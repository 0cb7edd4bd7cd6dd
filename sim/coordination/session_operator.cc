#include "sim/coordination/session_operator.h"

#include <fmt/format.h>

#include <utility>

#include "coordination/recipe.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

using keyspace::CommandKind;

void ignore_response(const NodeResponse&) {}

bool is_done(const NodeResponse& answer) {
  return answer.outcome == NodeOutcome::kDone && answer.error == keyspace::ErrorId::kNone;
}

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
    const int64_t token = random_.chance(1, 10) ? held->token - 1 : held->token;
    force_release({.name = held->name,
                   .token = token,
                   .reason = next_note(),
                   .now = random_.coin(),
                   .is_abandoned = random_.chance(1, 4)});
  } else if (held) {
    request(held->name);
  }
}

// Kills a session using the lease expiry command.
void SessionOperator::kill_session(int64_t session) {
  ++context_.result.counts["kills of sessions asked for"];
  context_.log_verbose(fmt::format("{:x} is to be killed", session));
  context_.layers.operators().note_kill_request(session);
  const size_t node = context_.cluster.pick_server();
  context_.cluster.call(node, [this, session](NodeServer& server) {
    server.inspect([this, session, &server](const keyspace::View& view) {
      const keyspace::Session* known = view.session(SessionId(static_cast<uint64_t>(session)));
      if (known == nullptr) return;
      std::string body;
      keyspace::encode_expire({known->lease}, body);
      server.command({.kind = CommandKind::kLeaseExpire}, body,
                     context_.cluster.with_response_delay([this, session](const NodeResponse& answer) {
                       if (is_done(answer)) context_.layers.note_session_killed(session);
                     }));
    });
  });
}

void SessionOperator::request(const std::string& name) {
  ++context_.result.counts["releases asked for"];
  const std::string note = next_note();
  context_.log_verbose(fmt::format("{} is to be released: {}", name, note));
  context_.layers.operators().note_request(name, note);
  const size_t node = context_.cluster.pick_server();
  context_.cluster.call(node, [name, note](NodeServer& server) {
    server.inspect([name, note, &server](const keyspace::View& view) {
      const std::optional<coordination::OwnedClaim> claim = coordination::owned_claim_of(view, name);
      if (!claim || !claim->is_session) return;
      server.command({.kind = CommandKind::kInternal}, coordination::encode_release_request(*claim, note),
                     ignore_response);
    });
  });
}

void SessionOperator::force_release(ForcedRelease force) {
  ++context_.result.counts["forced releases asked for"];
  context_.log_verbose(fmt::format("{} with token {} is to be forced{}: {}", force.name, force.token,
                                   force.now ? " now" : "", force.reason));
  context_.layers.operators().note_force_request(force.name, force.token, force.reason);
  const size_t node = context_.cluster.pick_server();
  context_.cluster.call(node, [this, node, force = std::move(force)](NodeServer& server) {
    server.inspect(
        [this, node, force, &server](const keyspace::View& view) { inspect_owner(force, server, node, view); });
  });
}

void SessionOperator::inspect_owner(const ForcedRelease& force, NodeServer& server, size_t node,
                                    const keyspace::View& view) {
  const std::optional<coordination::OwnedClaim> claim = coordination::owned_claim_of(view, force.name);
  if (!claim || claim->create.value() != force.token) return;
  const std::optional<keyspace::LeaseInfo> lease = view.lease(claim->lease);
  if (force.now || !lease) {
    write_forced_release(force, server, *claim);
    return;
  }
  const Duration time = std::chrono::milliseconds(lease->ttl_ms);
  if (!claim->is_session) {
    await_forced_release(force, node, *claim, time);
    return;
  }
  server.command({.kind = CommandKind::kInternal}, coordination::encode_release_request(*claim, force.reason),
                 [this, force, node, claim = *claim, time](const NodeResponse& answer) {
                   if (is_done(answer)) await_forced_release(force, node, claim, time);
                 });
}

// Waits out the grace period on the server. The forced release is abandoned if the server stops.
void SessionOperator::await_forced_release(const ForcedRelease& force, size_t node,
                                           const coordination::OwnedClaim& claim, Duration time) {
  if (force.is_abandoned) return;
  context_.world.scheduler().schedule(context_.world.machine(node).gate, context_.world.now() + time,
                                      [this, force, node, claim] {
                                        if (!context_.in_liveness_phase)
                                          write_forced_release(force, *context_.cluster.server(node), claim);
                                      });
}

void SessionOperator::write_forced_release(const ForcedRelease& force, NodeServer& server,
                                           const coordination::OwnedClaim& claim) {
  server.command({.kind = CommandKind::kInternal}, coordination::encode_forced_release(claim, force.reason),
                 context_.cluster.with_response_delay([this, claim](const NodeResponse& answer) {
                   if (is_done(answer)) context_.layers.note_force_released(claim.key, claim.create.value());
                 }));
}

}  // namespace conclave::sim
