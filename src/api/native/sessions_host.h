// Owns coordination::Coordinator and connects it to the replica and to calls. Responses are queued and delivered only
// after Sessions has returned, because a call may close its stream or send another request when it receives one.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "api/admission/stack_trace_budget.h"
#include "api/call/call.h"
#include "api/call/context.h"
#include "api/native/awaited_keys.h"
#include "api/native/session_adoptions.h"
#include "api/native/session_streams.h"
#include "conclave/v1/session.pb.h"
#include "coordination/coordinator.h"
#include "keyspace/interface.h"
#include "node/health/returning_voters.h"
#include "node/replica.h"

namespace conclave::api {

class SessionsHost final : public coordination::SessionsBackend, public Waiter, public RoleListener {
 public:
  using StreamId = coordination::StreamId;
  using Listener = SessionStreams::Listener;

  explicit SessionsHost(Context& context);
  SessionsHost(const SessionsHost&) = delete;
  SessionsHost& operator=(const SessionsHost&) = delete;
  ~SessionsHost() override;

  // ---- Streams (see coordination/coordinator.h). Responses may be delivered before these functions return. ----
  // Returns nullopt if there are too many streams. Access checks use the caller of `call`. Follow with open() or
  // call().
  [[nodiscard]] std::optional<StreamId> add_stream(Listener& listener, Call& call);
  void open(StreamId stream, bool is_unary_call = false) { coordinator_.open_stream(stream, is_unary_call); }
  void call(StreamId stream, const v1::SessionIdentity& identity, v1::SessionRequest request);
  void close(StreamId stream);
  void request(StreamId stream, v1::SessionRequest&& request);
  void withdraw(StreamId stream, SessionId session, uint64_t sequence);
  [[nodiscard]] SessionStreams& streams() { return streams_; }
  [[nodiscard]] const SessionStreams& streams() const { return streams_; }
  [[nodiscard]] AwaitedKeys& awaited_keys() { return awaited_keys_; }
  // The queues that calls on this server are creating, each with the number of those calls.
  [[nodiscard]] std::map<std::string, size_t>& new_queues() { return new_queues_; }

  // ---- Called by Service ----
  void on_entry_applied();  // called for each applied entry, after on_applied() if the entry is one of ours
  void on_access_changed() { coordinator_.on_access_changed(); }
  void on_state_loaded();
  void on_role_changed() override { update_leader_term(); }
  void turn_end(Instant now);
  [[nodiscard]] Instant next_deadline() const { return coordinator_.next_deadline(); }
  [[nodiscard]] bool has_work() const { return coordinator_.has_work(); }

  // ---- Results from the replica ----
  void on_applied(node::RequestId request_id, const keyspace::Reply& reply) override;
  void on_ready(node::RequestId request_id) override;
  void on_keep_alive_done(node::RequestId request_id, std::span<const int64_t> ttl_ms) override;
  void on_refused(node::RequestId request_id, keyspace::ErrorId error) override;

  // ---- coordination::SessionsBackend ----
  [[nodiscard]] const keyspace::View& view() const override;
  [[nodiscard]] bool is_readable() const override { return !context_.keyspace().is_busy(); }
  void write(coordination::BackendRequestId request_id, const keyspace::CommandHeader& header, ByteView body) override;
  void write_for_users(coordination::BackendRequestId request_id, const keyspace::CommandHeader& header,
                       ByteView body) override;
  void read(coordination::BackendRequestId request_id) override;
  void keep_alive(coordination::BackendRequestId request_id, std::vector<LeaseId> leases) override;
  [[nodiscard]] bool has_entries_to_apply() const override;
  [[nodiscard]] bool has_backlog() const override { return has_backlog_; }
  [[nodiscard]] bool is_stopping() const override { return context_.replica().is_shutting_down(); }
  [[nodiscard]] bool is_quota_full(ByteView queue) const override;
  [[nodiscard]] bool has_room_below(ByteView name, size_t bytes) const override;
  [[nodiscard]] coordination::ClusterQuota cluster_quota() const override;
  [[nodiscard]] bool is_out_of_room() const override;
  [[nodiscard]] bool admit_stack_trace(const coordination::TaskName& task, size_t bytes) override;
  [[nodiscard]] bool is_up_to_date(Instant now) const override;
  [[nodiscard]] bool may_queue_claim(StreamId stream, SessionId session, ByteView name) override;
  [[nodiscard]] int64_t wall_milliseconds() const override { return context_.wall_milliseconds(); }
  [[nodiscard]] bool is_near_majority(Instant now, int64_t wall_ms) const override {
    return context_.replica().wall_clocks().is_near_majority(now, wall_ms);
  }
  [[nodiscard]] std::string hash_of(ByteView secret) const override;
  void send(StreamId stream, v1::SessionResponse&& response) override;
  [[nodiscard]] std::optional<coordination::Refusal> check_access(StreamId stream, SessionId session,
                                                                  const Requirements& requirements,
                                                                  bool is_state_current) override;
  [[nodiscard]] std::optional<coordination::Refusal> admit_call(StreamId stream,
                                                                const v1::SessionRequest& request) override;
  void write_checked(StreamId stream, coordination::BackendRequestId request_id, const keyspace::CommandHeader& header,
                     ByteView body) override;
  [[nodiscard]] bool may_renew(StreamId stream, SessionId session) override;
  [[nodiscard]] bool may_work(SessionId session, ByteView name) override;
  [[nodiscard]] bool may_put_tasks(std::string_view user, ByteView queue) const override;
  [[nodiscard]] bool has_access_control() const override;
  [[nodiscard]] access::Check check_user(std::string_view user) const override;

  // ---- For metrics ----
  [[nodiscard]] const coordination::Coordinator& coordinator() const { return coordinator_; }

  // ---- For tests ----
  [[nodiscard]] std::optional<std::string> find_disagreement() const { return coordinator_.find_disagreement(); }

 private:
  struct PendingRequest {
    coordination::BackendRequestId request_id = 0;
    enum class Kind : uint8_t { kWrite, kRead, kKeepAlive } kind = Kind::kWrite;
  };

  template <class Step>
  void call_into_sessions(Step step);
  void update_leader_term();
  void detect_outage(Instant now);
  [[nodiscard]] access::Check check_caller(StreamId stream);
  void propose(coordination::BackendRequestId request_id, const Gate::Admission& admission,
               const keyspace::CommandHeader& header, ByteView body);
  node::RequestId track_request(coordination::BackendRequestId request_id, PendingRequest::Kind kind);
  [[nodiscard]] coordination::BackendRequestId complete_request(node::RequestId request_id);

  Context& context_;
  SessionAdoptions adoptions_{context_};
  StackTraceBudget stack_traces_{context_.alarms(), context_.accounts()};
  AwaitedKeys awaited_keys_;
  std::map<std::string, size_t> new_queues_;
  coordination::Coordinator coordinator_;
  // recreated on each use, because a snapshot can replace the keyspace
  mutable std::optional<keyspace::KeyspaceView> view_;
  std::unordered_map<node::RequestId, PendingRequest> pending_;
  coordination::BackendRequestId applied_request_ = 0;  // the write that proposed the entry being applied, or zero
  SessionStreams streams_;
  StreamId last_stream_id_ = 0;
  uint32_t call_depth_ = 0;  // the nesting depth of calls into coordinator_
  Term applied_term_;
  Instant last_turn_at_{};
  bool has_backlog_ = false;
  Term leader_term_;
  node::ReturningVoters returning_voters_;
};

}  // namespace conclave::api
