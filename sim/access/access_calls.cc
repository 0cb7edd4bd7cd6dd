#include "sim/access/access_calls.h"

#include <cstdio>
#include <utility>

#include "etcd/rpc.pb.h"

namespace conclave::sim {
namespace {

using keyspace::ErrorId;

constexpr Duration kCallTimeout = std::chrono::milliseconds(1500);
constexpr Duration kConnectFailureDelay = std::chrono::milliseconds(20);

AccessOutcome outcome_of(const net::GrpcStatus& status) {
  if (status.ok()) return AccessOutcome::kAllowed;
  if (status.reason == "UNAUTHENTICATED" || status.reason == "PERMISSION_DENIED") return AccessOutcome::kRefused;
  for (const ErrorId error : {ErrorId::kUserEmpty, ErrorId::kInvalidAuthToken, ErrorId::kPermissionDenied}) {
    if (status.message.ends_with(keyspace::error_text(error))) return AccessOutcome::kRefused;
  }
  const bool is_unavailable = status.code == static_cast<uint32_t>(keyspace::GrpcCode::kUnavailable);
  return is_unavailable ? AccessOutcome::kUnknown : AccessOutcome::kFailed;
}

}  // namespace

AccessCalls::AccessCalls(World& world, NodeCluster& cluster, RunResult& result)
    : world_(world),
      cluster_(cluster),
      result_(result),
      access_check_(cluster.check(), result),
      random_(generator("access.cluster")) {}

bool AccessCalls::is_up(size_t node) {
  return cluster_.service(node) != nullptr && !world_.machine(node).gate.is_frozen();
}

size_t AccessCalls::pick_server() {
  size_t node = 0;
  for (int attempt = 0; attempt < 3; ++attempt) {
    node = random_.below(size());
    if (is_up(node) && cluster_.server(node)->replica()->raft().status().leader.is_set()) break;
  }
  return node;
}

void AccessCalls::transfer_leadership() {
  for (size_t node = 0; node < size(); ++node) {
    if (!is_up(node) || cluster_.server(node)->replica()->raft().status().role != raft::Role::kLeader) continue;
    etcdserverpb::MoveLeaderRequest request;
    request.set_targetid(cluster_.server(node)->draw_successor(random_).value());
    // The local socket is allowed everything, whatever the rules are.
    const uint64_t id = cluster_.next_call_id();
    ServiceHost& service = *cluster_.server(node)->service();
    service.open(id, {.path = "/etcdserverpb.Maintenance/MoveLeader", .credentials = {.is_local = true}});
    service.send(id, request.SerializeAsString());
  }
}

// --- Calls.

std::shared_ptr<AccessCheck::Call> AccessCalls::start_call(size_t node, AccessRequest request) {
  return is_up(node) ? access_check_.begin(std::move(request), member_id_of(node), applied(node)) : nullptr;
}

void AccessCalls::send(size_t node, const AccessRequest& request, ServiceCall callbacks, Duration time) {
  const uint64_t id = cluster_.next_call_id();
  callbacks.path = request.path;
  callbacks.credentials = request.caller.credentials;
  // Calls come from many addresses, so that a wrong password delays few of the logins after it.
  callbacks.address = fmt::format("client{}:1", id % 16);
  ServiceHost* service = cluster_.server(node)->service();
  service->open(id, std::move(callbacks));
  service->send(id, request.message);
  service->half_close(id);
  world_.scheduler().schedule(world_.machine(node).gate, world_.now() + time, [service, id] { service->cancel(id); });
}

void AccessCalls::call(size_t node, AccessRequest request, Done done) {
  struct Pending {
    Answer answer;
    Done done;
    bool has_ended = false;
  };
  const auto pending = std::make_shared<Pending>(
      Pending{.answer = {.call = start_call(node, std::move(request))}, .done = std::move(done)});
  const auto end = [this, pending](AccessOutcome outcome) {
    if (std::exchange(pending->has_ended, true)) return;
    pending->answer.outcome = outcome;
    if (outcome != AccessOutcome::kUnknown) ++result_.operations_acknowledged;
    access_check_.end(pending->answer.call, outcome);
    if (pending->done) pending->done(pending->answer);
  };
  const std::shared_ptr<AccessCheck::Call> call = pending->answer.call;
  after(call == nullptr ? kConnectFailureDelay : kCallTimeout, [end] { end(AccessOutcome::kUnknown); });
  if (call == nullptr) return;
  ++result_.operations_attempted;
  ServiceCall callbacks;
  callbacks.on_message = [pending](const std::string& message, LogIndex) { pending->answer.message = message; };
  callbacks.on_finish = [call, end](const net::GrpcStatus& status) {
    if (NodeServer::is_verbose()) {
      const std::string line =
          fmt::format("{} on server {} from index {} with {} needs {} -> {}\n", call->request.path, call->server,
                      call->start_index, describe(call->request.caller), describe(call->request.required_permissions),
                      status.ok() ? "ok" : status.message);
      std::fputs(line.c_str(), stderr);
    }
    end(outcome_of(status));
  };
  send(node, call->request, std::move(callbacks), kCallTimeout);
}

void AccessCalls::watch(size_t node, AccessRequest request, Duration time) {
  const std::shared_ptr<AccessCheck::Call> watch = start_call(node, std::move(request));
  if (watch == nullptr) return;
  after(time, [this, watch] { access_check_.end(watch, AccessOutcome::kUnknown); });
  ServiceCall callbacks;
  callbacks.on_message = [this, watch](const std::string& message, LogIndex applied) {
    handle_watch_response(watch, message, applied);
  };
  callbacks.on_finish = [this, watch](const net::GrpcStatus& status) {
    if (watch->outcome == AccessOutcome::kAllowed) count("watches ended by their server");
    access_check_.end(watch, outcome_of(status));
  };
  send(node, watch->request, std::move(callbacks), time);
}

void AccessCalls::handle_watch_response(const std::shared_ptr<AccessCheck::Call>& watch, const std::string& message,
                                        LogIndex applied) {
  etcdserverpb::WatchResponse response;
  if (!response.ParseFromString(message)) cluster_.check().report_violation("a watch response cannot be parsed");
  if (response.created()) {
    access_check_.end(watch, outcome_of({.code = response.canceled() ? 1U : 0U, .message = response.cancel_reason()}));
  }
  for (const mvccpb::Event& event : response.events())
    access_check_.check_watch_event(*watch, event.kv().mod_revision(), applied);
}

}  // namespace conclave::sim
