// A simulated program that uses the client library. It has its own clock and one stream to a server, which carries the
// requests and keep-alives of all its sessions. It fails over when the server is silent. The simulation pauses it, cuts
// it off from servers, moves it, stalls its stream, and restarts it without its sessions.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "sim/coordination/late_copies.h"
#include "sim/coordination/session_link.h"
#include "sim/coordination/session_owner.h"
#include "sim/world/clock.h"

namespace conclave::sim {

class SessionProcess final : public SessionLink::Client, public SessionOwner::Process {
 public:
  SessionProcess(SessionContext& context, size_t number, Random random);

  void start();
  // Stops injecting faults into this process.
  void begin_liveness_phase();
  // Reconnects to another server.
  void switch_server();

  // --- SessionLink::Client
  void on_link_up() override;
  void on_link_response(const v1::SessionResponse& response) override;
  void on_link_down() override;
  [[nodiscard]] bool is_paused() const override { return is_paused_; }
  [[nodiscard]] Instant unreachable_until(size_t node) const override;
  // --- SessionOwner::Process
  [[nodiscard]] Instant now() override { return clock_.now(); }
  void step(const std::function<void()>& what) override;
  void crash() override;

  // Returns the current server, or SIZE_MAX before the first connection.
  [[nodiscard]] size_t server() const { return server_; }
  [[nodiscard]] const std::vector<std::unique_ptr<SessionOwner>>& owners() const { return owners_; }
  [[nodiscard]] std::string describe() const;

 private:
  struct SentKeepAlive {
    Instant sent{};
    std::vector<int64_t> sessions;
  };

  void run_after(Duration pause, std::function<void()> what);
  [[nodiscard]] SessionOwner* find(int64_t session);
  void add_session();
  void replace_sessions();
  // Sends the queued requests and handles the queued events of all sessions.
  void flush_sessions();
  void arm_timer();
  void on_timer();

  // --- The stream.
  void connect();
  void reconnect();
  void handle_disconnect();
  void send(v1::SessionRequest request);
  void randomize_request(v1::SessionRequest& request);
  [[nodiscard]] v1::SessionIdentity identity_of(const v1::SessionRequest& request);
  void send_as_unary_call(const v1::SessionRequest& request);
  void send_take(const v1::SessionRequest& request);
  // Tells a session how its operation ended outside the stream. If `retries` is set, the session sends it again.
  void end_unary_call(const v1::SessionIdentity& identity, bool retries);
  void send_copy(const v1::SessionRequest& request);
  void resend_request();
  void send_keep_alives();
  void handle_keep_alive_response(const v1::SessionResponse& response);
  [[nodiscard]] bool has_timed_out();

  // --- Fault injection
  [[nodiscard]] bool injects_faults() const;
  void schedule_fault();
  void inject_fault();
  void cut_off_from_server(size_t node);
  void stall_stream();
  [[nodiscard]] bool is_stalled_server_behind() const;
  void return_to_stalled_server();
  void end_stall_after(Duration time);
  void end_stall();
  void pause(Duration time);
  void resume();
  void restart();

  SessionContext& context_;
  const size_t process_index_;
  Random random_;
  NodeClock clock_;
  const Duration response_timeout_;
  LateCopies late_copies_;
  std::vector<std::unique_ptr<SessionOwner>> owners_;
  std::shared_ptr<SessionLink> link_;
  std::shared_ptr<SessionLink> stalled_link_;  // its requests wait at the server
  bool returns_to_stalled_server_ = false;
  size_t server_ = SIZE_MAX;
  bool moves_to_leader_ = false;
  bool is_link_up_ = false;
  Instant connecting_since_{};
  std::map<size_t, Instant> unreachable_until_;  // the true time until which each server is unreachable
  std::map<uint64_t, SentKeepAlive> pending_keep_alives_;
  uint64_t last_keep_alive_id_ = 0;
  // The unanswered requests that are safe to resend.
  std::map<std::pair<int64_t, uint64_t>, v1::SessionRequest> unanswered_requests_;
  std::set<std::pair<int64_t, uint64_t>> copied_requests_;  // those that were sent twice
  std::map<int64_t, uint64_t> session_incarnations_;  // the last incarnation of each attached session
  EventHandle timer_;
  bool is_flushing_ = false;
  bool is_paused_ = false;
  bool faults_stopped_ = false;
  uint64_t pause_count_ = 0;
  std::vector<std::function<void()>> deferred_steps_;  // steps that came due during a pause
};

}  // namespace conclave::sim
