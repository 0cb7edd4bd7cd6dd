// Owns layers::Sessions and connects it to the replica and to calls. Responses are queued and delivered only after
// Sessions has returned, because a call may close its stream or send another request when it receives one.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "api/call.h"
#include "api/context.h"
#include "api/session_adoptions.h"
#include "api/session_streams.h"
#include "conclave/v1/session.pb.h"
#include "keyspace/interface.h"
#include "layers/sessions.h"

namespace conclave::api {

class SessionsHost final : public layers::SessionsWorld, public Waiter, public RoleListener {
 public:
  using StreamId = layers::StreamId;
  using Listener = SessionStreams::Listener;

  explicit SessionsHost(Context& context, const layers::SessionsOptions& options = {});
  SessionsHost(const SessionsHost&) = delete;
  SessionsHost& operator=(const SessionsHost&) = delete;
  ~SessionsHost() override;

  // ---- Streams (see layers/sessions.h). Responses may be delivered before these functions return. ----
  // Returns nullopt if there are too many streams. Access checks use the caller of `call`, or no user if it is null.
  [[nodiscard]] std::optional<StreamId> open(Listener& listener, Call* call = nullptr);
  void close(StreamId stream);
  void request(StreamId stream, const v1::SessionRequest& request);
  void introduce(StreamId stream, const v1::SessionIdentity& identity);
  void withdraw(StreamId stream, SessionId session, uint64_t sequence);
  [[nodiscard]] SessionStreams& streams() { return streams_; }
  [[nodiscard]] const SessionStreams& streams() const { return streams_; }

  // ---- Called by Service ----
  void on_entry();  // called for each applied entry, after the proposer has received its result
  void on_access_changed() { sessions_.on_access_changed(); }
  void on_state_replaced() { replaced_ = true; }
  void on_role_changed() override { follow_role(); }
  void turn_end(Instant now);
  [[nodiscard]] Instant next_deadline() const { return sessions_.next_deadline(); }
  [[nodiscard]] bool has_work() const { return replaced_ || sessions_.has_work(); }

  // ---- Results from the replica ----
  void on_applied(node::Ticket ticket, const keyspace::Reply& reply) override;
  void on_ready(node::Ticket ticket) override;
  void on_kept_alive(node::Ticket ticket, std::span<const int64_t> ttl_ms) override;
  void on_refused(node::Ticket ticket, keyspace::ErrorId error) override;

  // ---- layers::SessionsWorld ----
  [[nodiscard]] const keyspace::View& view() const override;
  [[nodiscard]] bool is_settled() const override { return !context_.keyspace().is_busy(); }
  [[nodiscard]] uint64_t feature_level() const override { return context_.replica().feature_level(); }
  void write(layers::Ticket ticket, const keyspace::CommandHeader& header, ByteView body) override;
  void read(layers::Ticket ticket) override;
  void keep_alive(layers::Ticket ticket, std::vector<LeaseId> leases) override;
  [[nodiscard]] std::string hash_of(ByteView secret) const override;
  void send(StreamId stream, v1::SessionResponse&& response) override;
  [[nodiscard]] std::optional<layers::Refusal> check_access(StreamId stream, const v1::SessionRequest& request,
                                                            bool is_proven) override;
  void write_checked(StreamId stream, layers::Ticket ticket, const keyspace::CommandHeader& header,
                     ByteView body) override;
  [[nodiscard]] bool may_renew(StreamId stream, SessionId session) override;
  [[nodiscard]] bool may_work(SessionId session, ByteView name) override;

  // ---- For metrics ----
  [[nodiscard]] const layers::Sessions& sessions() const { return sessions_; }

 private:
  struct Asked {
    layers::Ticket ticket = 0;
    enum class What : uint8_t { kWrite, kRead, kKeepAlive } what = What::kWrite;
  };

  template <class Step>
  void enter(Step step);
  void follow_role();
  [[nodiscard]] access::Check check_caller(StreamId stream);
  void propose(layers::Ticket ticket, const Gate::Admission& admission, const keyspace::CommandHeader& header,
               ByteView body);
  node::Ticket issue(layers::Ticket ticket, Asked::What what);
  [[nodiscard]] layers::Ticket redeem(node::Ticket ticket);

  Context& context_;
  SessionAdoptions adoptions_{context_};
  layers::Sessions sessions_;
  // recreated on each use, because a snapshot can replace the keyspace
  mutable std::optional<keyspace::KeyspaceView> view_;
  std::unordered_map<node::Ticket, Asked> asked_;
  SessionStreams streams_;
  uint32_t depth_ = 0;     // the nesting depth of calls into sessions_
  bool replaced_ = false;  // a snapshot replaced the keyspace, and sessions_ has not been notified yet
  Term leading_;
};

}  // namespace conclave::api
