// The client API of one replica. It creates a handler for each call and routes the replica's results to the handlers.
// The replica and the clock must outlive the service, and the service must outlive all calls.
//
// It runs on the event loop's thread. Call turn_end() after Replica::flush() and before the network sends. If
// has_work() returns true, run another turn without waiting.
#pragma once

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>

#include "api/call/context.h"
#include "api/cluster/alarm_keeper.h"
#include "api/cluster/members.h"
#include "api/common/options.h"
#include "api/etcd/claims.h"
#include "api/monitoring/chart_samples.h"
#include "api/monitoring/claim_history.h"
#include "api/monitoring/http.h"
#include "api/native/group_feed.h"
#include "api/native/sessions_host.h"
#include "api/timeline/timeline.h"
#include "env/clock.h"
#include "net/server.h"
#include "node/replica.h"

namespace conclave::api {

class Service final : public net::Service, public node::ReplicaClients {
 public:
  // Pass the service to Replica::set_clients() before the replica receives any input.
  Service(ServiceOptions options, node::Replica& replica, env::Clock& clock);

  // ---- Calls ----
  [[nodiscard]] std::unique_ptr<net::CallHandler> open(net::ServerCall& call) override;
  [[nodiscard]] std::unique_ptr<net::HttpHandler> open_http(const net::HttpRequest& request,
                                                            net::HttpResponder& answer) override;
  void on_http(const net::HttpRequest& request, std::function<void(net::HttpResponse)> answer) override;
  [[nodiscard]] size_t upload_room() override;
  [[nodiscard]] size_t answer_room() override { return context_.gate().response_room(); }
  void set_memory_pressure(MemoryPressure pressure) { context_.gate().set_memory_pressure(pressure); }
  // Limits all answers together, and that of one write, which is built as a whole.
  void set_response_room(size_t bytes);

  // ---- Results from the replica ----
  void on_write_applied(node::RequestId request_id, const keyspace::Reply& reply) override;
  void on_write_refused(node::RequestId request_id, node::RequestRefusal refusal) override;
  void on_write_unknown(node::RequestId request_id) override;
  bool is_awaited(node::RequestId request_id) override { return context_.requests().is_wanted(request_id); }
  void on_read_ready(node::RequestId request_id) override;
  void on_read_refused(node::RequestId request_id, node::RequestRefusal refusal) override;
  void on_keep_alive_done(node::RequestId request_id, std::span<const int64_t> ttl_ms) override;
  void on_keep_alive_refused(node::RequestId request_id, node::RequestRefusal refusal) override;
  void on_change_done(node::RequestId request_id) override;
  void on_change_refused(node::RequestId request_id, node::ChangeRefusal refusal) override;
  void on_change_unknown(node::RequestId request_id) override;
  void on_applied(const keyspace::Effects& effects) override;
  void before_state_replaced() override;
  void on_state_loaded() override;
  void on_role_changed(const raft::Status& status) override;

  // ---- The event loop ----
  void turn_end(Instant now);
  [[nodiscard]] Instant next_deadline() const { return std::min(context_.next_deadline(), sessions_.next_deadline()); }
  [[nodiscard]] bool has_work() const { return context_.has_work() || sessions_.has_work(); }
  // A graceful shutdown waits for unary calls, but not for streams.
  [[nodiscard]] uint64_t unary_calls_open() { return context_.metrics().unary_calls_open; }
  // Low-priority work runs one slice per call. Its responses are sent after the next turn_end().
  [[nodiscard]] bool has_low_priority_work() { return context_.has_low_priority_work(); }
  void run_low_priority_work() { context_.run_low_priority_work(); }
  // Returns the Raft status that the replica reported last.
  [[nodiscard]] const raft::Status& role() const { return context_.role().status(); }
  [[nodiscard]] size_t attached_sessions() const { return sessions_.coordinator().attached(); }
  [[nodiscard]] const Alarms& alarms() { return context_.alarms(); }
  // For the simulator. It returns the first invariant that does not hold.
  [[nodiscard]] std::optional<std::string> find_disagreement();
  [[nodiscard]] bool is_access_control_enabled() { return context_.gate().rules().enabled(); }
  // Increases whenever a member's record changes (members.h).
  [[nodiscard]] uint64_t member_records_version() const { return member_records_version_; }
  // For work that the server does on the state by itself, such as scheduled backups.
  [[nodiscard]] Context& context() { return context_; }
  [[nodiscard]] Timeline& timeline() { return timeline_; }

 private:
  void refuse(node::RequestId request_id, keyspace::ErrorId error);

  Context context_;
  ClaimHistory claim_history_{context_};
  Timeline timeline_{context_};
  Claims claims_;
  SessionsHost sessions_;
  GroupFeeds group_feeds_;
  MemberPublisher member_publisher_;
  AlarmKeeper alarm_keeper_;
  Http http_;
  ChartSamples chart_samples_{context_, claims_, sessions_};
  uint64_t member_records_version_ = 1;
};

}  // namespace conclave::api
