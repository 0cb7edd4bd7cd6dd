// What layers::Sessions stands on here: the replica's answers, the keyspace, time, and the calls whose streams speak
// for sessions. Owns Sessions, and nothing of what it decides; knows each stream's far end and which operations it
// waits for. What Sessions says is given to the calls when it is done with what it was asked: a call may end within
// that, or ask for more.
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

  // ---- Streams: layers/sessions.h. Answers may come before these return; to a listener that is being told, after ----
  // Nothing if there are too many. Access is checked for the caller of `call`; without one the stream is nobody's.
  [[nodiscard]] std::optional<StreamId> open(Listener& listener, Call* call = nullptr);
  void close(StreamId stream);
  void request(StreamId stream, const v1::SessionRequest& request);
  void introduce(StreamId stream, const v1::SessionIdentity& identity);
  void withdraw(StreamId stream, SessionId session, uint64_t sequence);
  [[nodiscard]] SessionStreams& streams() { return streams_; }
  [[nodiscard]] const SessionStreams& streams() const { return streams_; }

  // ---- The state and time, told by Service ----
  void on_entry();  // after each, after its answer
  void on_access_changed() { sessions_.on_access_changed(); }
  void on_state_replaced() { replaced_ = true; }
  void on_role_changed() override { follow_role(); }
  void turn_end(Instant now);
  [[nodiscard]] Instant next_deadline() const { return sessions_.next_deadline(); }
  [[nodiscard]] bool has_work() const { return replaced_ || sessions_.has_work(); }

  // ---- Answers ----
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
  mutable std::optional<keyspace::KeyspaceView> view_;  // of the keyspace as it stands, made anew each time
  std::unordered_map<node::Ticket, Asked> asked_;       // never walked but to end
  SessionStreams streams_;
  uint32_t depth_ = 0;     // of calls into sessions_
  bool replaced_ = false;  // another state took the place, and sessions_ was not told
  Term leading_;
};

}  // namespace conclave::api
