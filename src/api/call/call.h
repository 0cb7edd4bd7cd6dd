// The base classes of call handlers. Service::open() creates a handler. It is closed once, when it finishes or the
// client cancels, and the network layer destroys it later. A closed handler must have no pending request, job, timer or
// listener registration.
//
// Every request passes the access check of its method (methods.cc) before its handler sees it, so no handler can forget
// one.
//
// Likewise a handler sends only through its Call, which counts the answer against the budget (net/answer_budget.h) and
// against its namespace's read rate.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "api/call/call_accounting.h"
#include "api/call/context.h"
#include "api/common/methods.h"
#include "api/common/status.h"
#include "keyspace/commands/internal_command.h"
#include "net/answer_budget.h"
#include "net/server.h"

namespace conclave::api {

class Call : public net::CallHandler, public Waiter {
 public:
  Call(Context& context, net::ServerCall& wire, const Method& method);
  Call(const Call&) = delete;
  Call& operator=(const Call&) = delete;
  ~Call() override;
  void on_message(ByteView message) final;
  void on_half_close() final;
  void on_cancel() final;
  [[nodiscard]] bool wants_upload() final;
  [[nodiscard]] uint64_t namespace_of_caller() final { return check_caller().namespace_id().value(); }
  [[nodiscard]] size_t reply_bytes_max() const final { return is_open() ? wire().message_bytes_max() : 0; }

  [[nodiscard]] const Method& method() const { return method_; }
  // Returns the client's address as HOST:PORT, or an empty string if the call has ended.
  [[nodiscard]] std::string client_address() const { return is_open() ? server_call_->client() : ""; }

  // ---- Access control ----
  // Starts an access check of the caller against the applied state.
  [[nodiscard]] access::Check check_caller() { return context_.gate().check(context_.keyspace(), caller_); }
  // Audits the failed check and sends its error to the client.
  void deny(const access::Check& check);
  // Counts and audits a failed check without responding.
  void record_denial(const access::Check& check);

  // ---- Namespaces ----
  // Returns the namespace that pays for the call's reads and watches: the caller's, or else that of its first key.
  [[nodiscard]] keyspace::NamespaceId payer() const {
    return accounting_.is_read() ? accounting_.payer() : keyspace::NamespaceId();
  }
  // Counts the error if it is a refusal by the caller's limit of pools or queues.
  void count_if_limit(const v1::Error& error);

 protected:
  // Handles a request that passed the access check. `message` is valid only during this call.
  virtual void on_admitted(ByteView message) = 0;
  // Called when the client has half-closed the call.
  virtual void on_client_half_closed() = 0;
  // Handles a request that failed the access check on an up-to-date state. By default it ends the call.
  virtual void on_denied(keyspace::ErrorId error);
  // Must cancel the call's requests, jobs and timers. It is called once, before the destructor.
  virtual void on_closed() {}
  // Called before on_closed() if the client ended the call.
  virtual void on_cancelled() {}

  [[nodiscard]] Context& context() { return context_; }
  [[nodiscard]] bool is_open() const { return server_call_ != nullptr; }
  // The call must still be open.
  [[nodiscard]] const net::ServerCall& wire() const { return *server_call_; }
  // Returns whether the client prefers an immediate error to waiting for a leader.
  [[nodiscard]] bool requires_leader() { return server_call_->header("hasleader") == "true"; }
  // Returns whether a new request must fail at once because there is no leader.
  [[nodiscard]] bool is_refused_without_leader();
  // Returns whether the call waits for the end of an election although its client requires a leader.
  [[nodiscard]] virtual bool outlasts_election() const { return false; }

  // ---- Answers ----
  // Returns whether the call may produce more, and reserves what it needs. Otherwise on_drained() follows.
  [[nodiscard]] bool has_room(net::AnswerHold::Need need = {.is_large = true});
  void release_room() { hold_.release(); }
  // Returns whether to keep bytes that could not wait for room.
  [[nodiscard]] bool has_room_for_finished(size_t bytes) const;
  // Sends a message for which one of these has found room.
  void send_message(std::string message) {
    net::ServerCall& wire = output(message.size());
    wire.send(std::move(message));
  }
  // Ends the call with its one message. That may leave later, or become an error if there is no room for it.
  void answer(std::string message);

  // Drops whatever the client sends from now on, because a timer will end the call.
  void ignore_requests() { ignores_requests_ = true; }
  // Ends the call.
  void finish(const net::GrpcStatus& status);
  // Ends the call with an error. An overload error includes a suggested retry delay.
  void fail(keyspace::ErrorId error);
  void fail(keyspace::GrpcCode code, std::string_view text) { finish(status_of(code, text)); }
  // Ends the call with the error in the format of the method's service.
  void fail_before_handling(keyspace::ErrorId error);

  [[nodiscard]] const access::Rules& rules() { return context_.gate().rules(); }
  [[nodiscard]] Caller& caller() { return caller_; }
  // Returns whether the caller's user has got a new password, or was signed out or deleted, since it logged in.
  [[nodiscard]] bool is_login_revoked();
  // Returns whether the caller needs a login, and cannot have one because access control is disabled.
  [[nodiscard]] bool is_shut_out() { return needs_login_ && !rules().enabled(); }
  // Returns whether disabling access control would shut this caller out.
  [[nodiscard]] bool needs_login() const { return needs_login_; }
  // Tells `doctor` that the caller has sent a login although access control is disabled.
  void note_unchecked_login();
  // Returns a text to append to a denial if the caller's certificate gives it no user, or else an empty string.
  [[nodiscard]] std::string cause_of_denial();
  // Repeats the access check of the saved request against the current state.
  [[nodiscard]] access::Check recheck_access() {
    return saved_request_ ? check_access(*saved_request_) : check_caller();
  }
  // Finds the payer of the saved request again.
  void find_payer();
  // For a saved request that only reads, although its method may write. Returns false if it has ended the call.
  [[nodiscard]] bool continue_as_read();
  void set_payer(keyspace::NamespaceId payer);
  // Saves a copy of the request for later access checks, and returns a view that lives as long as the call. This
  // happens automatically except in the KV service, which avoids the copy for writes.
  ByteView save_request(ByteView message) { return saved_request_.emplace(message); }
  [[nodiscard]] ByteView saved_request() const { return *saved_request_; }
  // Counts and audits a login whose password matched `hash`. Returns the user, or null if that is not the user's hash.
  [[nodiscard]] const access::User* record_login_result(const std::string& name, const std::string& hash);

 private:
  friend class SlicedCall;
  class HeldRequests;
  class LateAnswer;
  [[nodiscard]] net::ServerCall& output(size_t bytes);
  void join_payer();
  // Returns false if it has ended the call.
  [[nodiscard]] bool count_kept_request(size_t bytes);
  net::ServerCall& leave_wire(uint32_t code);
  [[nodiscard]] access::Check check_access(ByteView message);
  void check_namespace(access::Check& check, ByteView message);
  [[nodiscard]] bool has_unverified_password() { return caller_.kind == Caller::Kind::kPassword && rules().enabled(); }
  void admit(ByteView message, const access::Check& check);
  [[nodiscard]] AuditEvent audit_event(const access::Rights* rights, std::string range, std::string_view verdict);
  void close(bool succeeded);

  Context& context_;
  net::ServerCall* server_call_;
  const Method& method_;
  Instant started_at_;
  Caller caller_;
  const bool needs_login_;
  bool ignores_requests_ = false;
  CallAccounting accounting_;
  net::AnswerShare* const share_;
  net::AnswerHold hold_;
  std::unique_ptr<LateAnswer> late_answer_;
  std::optional<std::string> saved_request_;
  std::unique_ptr<HeldRequests> held_requests_;  // null until a request has to wait
  std::unique_ptr<AuditEvent> audit_event_;      // to be recorded when the call ends
};

// A call with one request and one response. It has at most one request to the replica pending at a time.
class UnaryCall : public Call {
 public:
  UnaryCall(Context& context, net::ServerCall& wire, const Method& method);
  void on_admitted(ByteView message) final;
  void on_client_half_closed() final;
  void on_applied(node::RequestId request_id, const keyspace::Reply& reply) final;
  void on_ready(node::RequestId request_id) final;
  void on_keep_alive_done(node::RequestId request_id, std::span<const int64_t> ttl_ms) final;
  void on_change_done(node::RequestId request_id) final;
  void on_refused(node::RequestId request_id, keyspace::ErrorId error) final;

 protected:
  virtual void on_request(ByteView message) = 0;
  virtual void applied(const keyspace::Reply& reply);
  virtual void on_state_readable();
  virtual void on_lease_ttl(int64_t left_ms);
  virtual void on_member_change_done();
  virtual void refused(keyspace::ErrorId error) { fail(error); }
  void on_closed() override;

  // Proposes a command under the method's quota class, or calls refused() if the gate rejects it.
  void write(const keyspace::CommandHeader& header, ByteView body);
  void write(const keyspace::InternalCommand& command);
  void read();
  // Starts a read of the local state without contacting the leader. on_state_readable() may be called immediately.
  void read_local();
  void read_at_least(Revision revision);
  // Works like read_local(), but first waits for the revision in the conclave-min-revision header if there is one.
  void read_serializable();
  void request_lease_ttl(LeaseId lease);
  void change(const node::MemberChange& change);
  // Ends the call with kMalformed and returns false if the request cannot be parsed.
  template <class Message>
  [[nodiscard]] bool parse(ByteView bytes, Message& message) {
    if (message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return true;
    fail(keyspace::ErrorId::kMalformed);
    return false;
  }

 private:
  void check_and_propose(const keyspace::CommandHeader& header, ByteView body);

  bool has_request_ = false;
  bool is_state_current_ =
      false;  // a read round or an applied entry has shown that the state is no older than the call
  bool has_started_read_round_ = false;
  bool has_proposed_ = false;
  uint64_t rules_version_at_admission_ = 0;
  uint32_t retries_ = 0;
  node::RequestId request_id_ = 0;
};

}  // namespace conclave::api
