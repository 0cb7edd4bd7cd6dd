// SessionStream is the stream that carries all sessions of a client to one server at a time. It chooses the server,
// fails over with backoff if the server is silent or renews nothing, and batches keep-alives. It knows nothing of a
// session's state, and is used on the loop's thread.
//
// A server is abandoned when a keep-alive, or a new stream, stays unanswered for a third of the smallest TTL. The first
// third of a TTL passes before the keep-alive is sent, and the second while waiting for it, which leaves the last for
// another server. The inquiry finds that one during the wait.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "base/random.h"
#include "base/time.h"
#include "client/core/session_core.h"
#include "client/transport/unary_caller.h"
#include "net/client.h"
#include "net/loop/loop.h"

namespace conclave::client {

class SideCalls;

class SessionStreamEvents {
 public:
  virtual ~SessionStreamEvents() = default;
  virtual void on_connected(Instant now) = 0;
  virtual void on_disconnected(Instant now) = 0;
  // No stream can be had, because the endpoints belong to different clusters, or the server turns this caller away.
  virtual void on_refused(const Error& error) = 0;
  virtual void on_response(Instant now, const v1::SessionResponse& response) = 0;
  virtual void on_keep_alive_result(Instant now, int64_t session, Instant sent, SessionCore::KeepAliveResult kept) = 0;
  // Returns what a unary call needs to act for the session, or an empty message if that has ended.
  [[nodiscard]] virtual v1::SessionIdentity identity_of(int64_t session) = 0;
};

class SessionStream {
 public:
  SessionStream(net::Loop& loop, UnaryCaller& calls, uint64_t seed, SessionStreamEvents& events);
  SessionStream(const SessionStream&) = delete;
  SessionStream& operator=(const SessionStream&) = delete;
  ~SessionStream();

  // Sets whether any session needs the stream. One that works is kept a little longer, for the next session.
  void set_needed(bool wanted);
  void shut_down();
  void set_response_timeout(Duration response_timeout);

  [[nodiscard]] bool is_connected() const { return call_ != nullptr; }
  // Returns whether so much output is queued that further requests should wait.
  [[nodiscard]] bool is_congested() const;
  // The stream must be connected.
  void send(const v1::SessionRequest& request);
  void keep_alive(Instant now, std::vector<int64_t> sessions);
  // Returns when an idle stream should send a keep-alive to check that the server is alive.
  [[nodiscard]] Instant probe_at() const;
  // Called when a probe is due but no session can send a keep-alive.
  void postpone_probe(Instant now);

  // Called at the end of each event-loop iteration.
  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;
  // Returns a human-readable description of why the last stream ended.
  [[nodiscard]] const std::string& last_failure() const { return last_failure_; }
  // Returns the stable reason of that failure: NO_SERVER, unless a server refused the stream or the login.
  [[nodiscard]] const std::string& last_failure_reason() const { return last_failure_reason_; }

 private:
  // `status` is the call's, if a call has failed.
  void set_last_failure(std::string text, const net::GrpcStatus& status = {});
  struct SentKeepAlive {
    uint64_t id = 0;
    Instant sent;
    std::vector<int64_t> sessions;
  };

  void choose_cluster();
  void log_in();
  void on_login(const UnaryCaller::Answer& answer);
  // Returns true if the refused request will be repeated on a new stream after a login.
  [[nodiscard]] bool retries_after_login(Instant now, v1::SessionResponse& response);
  void connect(Instant now);
  void disconnect(Instant now);
  void on_message(ByteView message);
  void on_finished(const net::GrpcStatus& status);
  void on_keep_alive_result(Instant now, const v1::SessionsKept& kept);
  // Gives the server as long to answer as on a stream that was opened at `since`.
  void await_first_response(Instant since);
  // Returns since when the server owes an answer that needs no waiting, or kNever.
  [[nodiscard]] Instant silent_since() const;
  // Returns how long the current server may be silent.
  [[nodiscard]] Duration patience() const;
  [[nodiscard]] Instant failover_deadline() const;
  // Returns when to end a stream that no session needs.
  [[nodiscard]] Instant linger_deadline() const;
  // Returns when to ask the inquiry about the current server, or kNever.
  [[nodiscard]] Instant next_inquiry_at() const;
  [[nodiscard]] bool is_at_replaced_leader(Instant now);
  [[nodiscard]] std::string server_name() const { return servers_.at(endpoint_index_).text(); }
  void on_served();
  void on_enqueued(const v1::SessionRequest& request, const net::GrpcStatus& status, ByteView answer);
  [[nodiscard]] Instant heard_at() const;
  [[nodiscard]] Instant renew_beside_at() const;
  void renew_beside(Instant now);

  net::Loop& loop_;
  UnaryCaller& unary_caller_;  // logs in and keeps the token
  ServerList& servers_;
  SessionStreamEvents& events_;
  Random random_;
  Duration response_timeout_;
  bool is_needed_ = false;
  size_t endpoint_index_;            // the endpoint of the current or next stream
  Instant next_connect_at_{};        // the earliest time for the next attempt
  size_t consecutive_failures_ = 0;  // the number of consecutive streams that failed
  std::string last_failure_;
  std::string last_failure_reason_ = reason::kNoServer;

  bool has_discovered_ = false;  // A discovery has run for the next stream.
  bool has_connected_ = false;
  bool is_logging_in_ = false;
  bool has_tried_login_ = false;      // A login was attempted for the next stream.
  bool is_login_conclusive_ = false;  // another login would not help the next stream
  std::string login_refusal_;         // empty unless the last login had a wrong password

  // The remaining fields describe the current stream.
  std::string auth_token_;
  bool awaits_login_ = false;  // an authentication error was withheld from its session, pending a login
  Instant no_relogin_until_{};
  std::unique_ptr<net::Channel> channel_;
  std::unique_ptr<net::ClientCall> call_;
  std::unique_ptr<SideCalls> side_calls_;
  Instant inquired_at_{};
  Instant asked_beside_at_{};
  Instant renewed_beside_at_{};
  bool is_broken_ = false;                  // The stream has ended, and tick() will clean up.
  bool is_blameless_ = false;               // If the stream ends now, that says nothing against the server.
  bool has_short_connect_timeout_ = false;  // Learned addresses wait for this given one to fail.
  Instant opened_at_{};
  Instant last_response_at_ = kNever;  // kNever until the first response
  Instant last_request_at_{};
  Instant idle_since_{};
  Instant unneeded_since_{};
  Instant unanswered_since_ = kNever;              // when the first request after the last response was sent
  Instant unrenewed_since_ = kNever;               // set while the server responds but fails to renew sessions
  std::deque<SentKeepAlive> pending_keep_alives_;  // unanswered keep-alives, oldest first
  uint64_t next_keep_alive_id_ = 1;
};

}  // namespace conclave::client
