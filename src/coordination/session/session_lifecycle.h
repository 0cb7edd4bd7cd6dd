// Opens and closes sessions, and attaches them to the streams of this server. When a session ends or leaves this
// server, it removes the session from every component that tracks it.
#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include "coordination/election/election_observers.h"
#include "coordination/group/session_members.h"
#include "coordination/lock/session_claims.h"
#include "coordination/pool/session_items.h"
#include "coordination/session/operations.h"

namespace conclave::coordination {

class SessionLifecycle {
 public:
  SessionLifecycle(size_t redirects_per_second, SessionsBackend& backend, PendingRequests& pending,
                   StreamRegistry& registry, Operations& operations, SessionClaims& claims, SessionMembers& members,
                   SessionItems& items, ElectionObservers& observers)
      : redirects_per_second_(redirects_per_second),
        backend_(backend),
        pending_(pending),
        registry_(registry),
        operations_(operations),
        claims_(claims),
        members_(members),
        items_(items),
        observers_(observers) {}

  void open(StreamId stream, const v1::SessionRequest& request);
  void attach(StreamId stream, SessionId session, const v1::AttachSession& request);
  void attach_for_call(Instant now, StreamId stream, const v1::SessionIdentity& identity);
  void close(StreamId stream, SessionId session);
  void detach(StreamId stream, SessionId session);
  void close_stream(StreamId stream);
  // Notifies the session's streams and forgets the session on this server.
  void end_session(SessionId session, v1::SessionEnded::Reason reason);

  // Attachments are deferred while a large entry is being applied.
  [[nodiscard]] bool has_deferred() const { return !deferred_attachments_.empty(); }
  void run_deferred(Instant now);

  // A server that lags behind the leader redirects its sessions to other servers, at a limited rate.
  void set_lagging(Instant now, bool lagging);
  void redirect_due_sessions(Instant now);
  [[nodiscard]] Instant next_deadline() const { return streams_to_redirect_.empty() ? kNever : next_redirect_at_; }
  [[nodiscard]] uint64_t redirected_sessions() const { return redirected_session_count_; }

 private:
  // A pending request to attach a session to a stream.
  struct Attachment {
    StreamId stream = 0;
    SessionId session;
    std::string secret_hash;
    uint64_t incarnation = 0;
    v1::AttachSession request;  // the secret has been removed
    bool lists_claims = true;   // the response lists everything that the session owns; false for a unary call
  };

  void propose_open(StreamId stream, SessionId session, const std::string& body, bool is_state_current);
  void on_opened(StreamId stream, SessionId session, const RequestResult& answer);
  void attach_after_read(Attachment attachment);
  void begin_attachment(Instant now, const Attachment& attachment);
  void finish_attachment(const Attachment& attachment);
  [[nodiscard]] bool check_user(StreamId stream, SessionId session);
  [[nodiscard]] bool add_attachment(StreamId stream, SessionId session, uint64_t incarnation);
  void forget_if_detached(SessionId session);

  const size_t redirects_per_second_;
  SessionsBackend& backend_;
  PendingRequests& pending_;
  StreamRegistry& registry_;
  Operations& operations_;
  SessionClaims& claims_;
  SessionMembers& members_;
  SessionItems& items_;
  ElectionObservers& observers_;

  std::deque<Attachment> deferred_attachments_;
  bool is_lagging_ = false;
  std::deque<StreamId> streams_to_redirect_;  // may contain streams that have closed since
  Instant next_redirect_at_{};
  uint64_t redirected_session_count_ = 0;
};

}  // namespace conclave::coordination
