// SessionManager runs all sessions of a client on its loop's thread. It connects each SessionCore to the stream,
// schedules their timers, and dispatches their events to callbacks, held claims and observers.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "client/core/session_core.h"
#include "client/session/election_observers.h"
#include "client/session/held_state.h"
#include "client/session/session_stream.h"
#include "client/session/session_view.h"
#include "conclave/session.h"

namespace conclave::client {

class SessionManager final : public SessionStreamEvents {
 public:
  using OpenCallback = std::move_only_function<void(std::expected<void, Error>)>;
  using OutcomeCallback = std::move_only_function<void(OperationEnded&&)>;

  SessionManager(net::Loop& loop, UnaryCaller& calls, uint64_t seed);
  SessionManager(const SessionManager&) = delete;
  SessionManager& operator=(const SessionManager&) = delete;
  ~SessionManager() override;

  // Calls `opened` once, when the session is open, is refused or `timeout` expires. It must not be called from one of
  // this class's callbacks.
  void open(SessionCoreOptions core, const SessionOptions& options, std::shared_ptr<SessionView> view, Duration timeout,
            OpenCallback opened);
  // Calls `closed` within `timeout`, passing whether a server confirmed the close.
  void close(int64_t session, Duration timeout, std::move_only_function<void(bool confirmed)> closed);

  // Starts an operation by calling `start` with the session's core. If the session is gone or has too many pending
  // operations, calls `ended` with the error at once and returns zero.
  using StartOperation = std::move_only_function<OperationId(SessionCore& core, Instant now)>;
  OperationId submit(int64_t session, StartOperation start, OutcomeCallback ended);
  void cancel(int64_t session, OperationId operation);
  void release(int64_t session, HeldState::Kind kind, const HeldClaim& claim, OutcomeCallback ended);
  // Registers a listener for all further events of the session. Workers and consumers use this.
  using EventListener = std::function<void(const SessionEvent& event)>;
  void set_listener(int64_t session, EventListener listener);
  void observe(int64_t session, const std::weak_ptr<Observation::State>& observation);
  void stop_observing(int64_t session, const std::string& name);

  // Registers granted claims, so that `held` is notified if they are lost. Returns false if one is lost already.
  [[nodiscard]] bool hold(const std::shared_ptr<HeldState>& held);
  [[nodiscard]] bool holds(int64_t session, const HeldClaim& claim);
  // Returns the session's claim on that name, or null.
  [[nodiscard]] std::shared_ptr<HeldState> held(int64_t session, const std::string& name);

  // Ends all sessions locally, without contacting a server.
  void shut_down();

  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;

  void on_connected(Instant now) override;
  void on_disconnected(Instant now) override;
  void on_refused(const Error& error) override;
  void on_response(Instant now, const v1::SessionResponse& response) override;
  void on_keep_alive_result(Instant now, int64_t session, Instant sent, SessionCore::KeepAliveResult kept) override;
  [[nodiscard]] v1::SessionIdentity identity_of(int64_t session) override;

 private:
  struct ManagedSession;
  [[nodiscard]] ManagedSession* find(int64_t session);
  [[nodiscard]] ManagedSession* find_by_server_id(int64_t id);
  OperationId submit_without_limit(int64_t session, StartOperation start, OutcomeCallback ended);
  // Sends the core's requests, dispatches its events and reschedules its timer. Call it after every use of the core.
  void process_output(ManagedSession& managed);
  void send_requests(ManagedSession& managed);
  void dispatch_events(ManagedSession& managed, std::vector<SessionEvent> events);
  void refuse_observers(ManagedSession& managed, const std::string& name, const v1::Error& error);
  void on_state(ManagedSession& managed, const StateChanged& changed);
  void update_session_view(ManagedSession& managed);
  void give_up_opening(ManagedSession& managed, const Error& error);
  void finish_closing(ManagedSession& managed, bool confirmed);
  void close_in_background(ManagedSession& managed);
  // Closes a session with a unary call, which unlike an attach needs only the secret.
  void close_without_login(int64_t session);
  [[nodiscard]] static std::string close_request_of(const ManagedSession& managed);
  void remove(int64_t session);
  void erase_ended_sessions();
  void send_keep_alives(Instant now);
  void update_response_timeout();

  net::Loop& loop_;
  UnaryCaller& unary_caller_;
  SessionStream stream_;
  std::unordered_map<int64_t, std::unique_ptr<ManagedSession>> sessions_;  // keyed by local id
  std::unordered_map<int64_t, int64_t> local_ids_;  // maps the id that servers know (SessionCore::id) to the local id
  std::set<std::pair<Instant, int64_t>> deadlines_;
  std::multiset<Duration> session_ttls_;
  std::set<int64_t> closing_sessions_;        // sessions that only the stream is trying to close
  std::vector<int64_t> ended_sessions_;       // sessions to erase at the end of the event-loop iteration
  std::vector<int64_t> backlogged_sessions_;  // sessions whose requests wait because the stream is congested
};

}  // namespace conclave::client
