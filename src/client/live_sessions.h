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

#include "client/election_observers.h"
#include "client/held_state.h"
#include "client/link.h"
#include "client/session_core.h"
#include "client/session_view.h"
#include "conclave/session.h"

namespace conclave::client {

class LiveSessions final : public LinkEvents {
 public:
  using Opened = std::move_only_function<void(std::expected<void, Error>)>;
  using Ended = std::move_only_function<void(OperationEnded&&)>;

  LiveSessions(net::Loop& loop, Calls& calls, std::vector<net::Endpoint> endpoints, uint64_t seed);
  LiveSessions(const LiveSessions&) = delete;
  LiveSessions& operator=(const LiveSessions&) = delete;
  ~LiveSessions() override;

  // Calls `opened` once, when the session is open, is refused or `timeout` expires. It must not be called from one of
  // this class's callbacks.
  void open(SessionCoreOptions core, const SessionOptions& options, std::shared_ptr<SessionView> view, Duration timeout,
            Opened opened);
  // Calls `closed` within `timeout`, passing whether a server confirmed the close.
  void close(int64_t session, Duration timeout, std::move_only_function<void(bool confirmed)> closed);

  // Starts an operation by calling `start` with the session's core. If the session is gone or has too many pending
  // operations, calls `ended` with the error at once and returns zero.
  using StartOperation = std::move_only_function<OperationId(SessionCore& core, Instant now)>;
  OperationId submit(int64_t session, StartOperation start, Ended ended);
  void cancel(int64_t session, OperationId operation);
  void release(int64_t session, HeldState::Kind kind, const HeldClaim& claim, Ended ended);
  // Registers a listener for all further events of the session. Workers and consumers use this.
  using Told = std::function<void(const SessionEvent& event)>;
  void follow(int64_t session, Told told);
  void observe(int64_t session, const std::weak_ptr<Observation::State>& observation);
  void stop_observing(int64_t session, const std::string& name);

  // Registers granted claims, so that `held` is notified if they are lost. Returns false if one is lost already.
  [[nodiscard]] bool hold(const std::shared_ptr<HeldState>& held);
  [[nodiscard]] bool holds(int64_t session, const HeldClaim& claim);
  // Returns the session's claim on that name, or null.
  [[nodiscard]] std::shared_ptr<HeldState> held(int64_t session, const std::string& name);

  // Ends all sessions locally, without contacting a server.
  void shut();

  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;

  void on_connected(Instant now) override;
  void on_disconnected(Instant now) override;
  void on_response(Instant now, const v1::SessionResponse& response) override;
  void on_kept(Instant now, int64_t session, Instant sent, SessionCore::Kept kept) override;

 private:
  struct Live;
  [[nodiscard]] Live* find(int64_t session);
  [[nodiscard]] Live* find_known_as(int64_t id);
  // Must follow every use of a core. Sends its requests, dispatches its events and reschedules its timer.
  void settle(Live& live);
  void send_requests(Live& live);
  void hand_on(Live& live, std::vector<SessionEvent> events);
  void refuse_observers(Live& live, const std::string& name, const v1::Error& error);
  void on_state(Live& live, const StateChanged& changed);
  void publish(Live& live);
  void finish_closing(Live& live, bool confirmed);
  void keep_closing(Live& live);
  void remove(int64_t session);
  void erase_over();
  void send_keep_alives(Instant now);
  void set_patience();

  net::Loop& loop_;
  Link link_;
  std::unordered_map<int64_t, std::unique_ptr<Live>> live_;  // keyed by local id
  std::unordered_map<int64_t, int64_t> made_as_;  // maps the id that servers know (SessionCore::id) to the local id
  std::set<std::pair<Instant, int64_t>> due_;
  std::multiset<Duration> ttls_;
  std::vector<int64_t> over_;     // sessions to erase at the end of the turn
  std::vector<int64_t> backlog_;  // sessions whose requests wait because the stream is congested
};

}  // namespace conclave::client
