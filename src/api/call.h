// The handlers of calls: what is common to all, and to those with one request and one answer. A handler's life: made by
// Service::open, closed once (it finished the call, or the client cancelled it), then destroyed by net at any time. A
// closed handler is known to nobody else: no ticket, job, timer or listener names it.
//
// Every request message passes an access check (needs.h) before its handler sees it, so no handler can forget one.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "api/context.h"
#include "api/methods.h"
#include "api/status.h"
#include "keyspace/internal_command.h"
#include "net/server.h"

namespace conclave::api {

class Call : public net::CallHandler, public Waiter {
 public:
  Call(Context& context, net::ServerCall& wire, Method method);
  Call(const Call&) = delete;
  Call& operator=(const Call&) = delete;
  ~Call() override;
  void on_message(ByteView message) final;
  void on_half_close() final;
  void on_cancel() final;

  // ---- Access control ----
  // Begins a check of the caller by the state as it is.
  [[nodiscard]] access::Check check_caller() { return context_.gate().check(context_.keyspace(), caller_); }
  // Tells the client that the check failed.
  void deny(const access::Check& check);
  // Counts and audits a refusal that the client is about to be told.
  void record_denial(const access::Check& check);

 protected:
  // A request that the caller may make. The view is good during the call.
  virtual void on_admitted(ByteView message) = 0;
  // The client sends no more.
  virtual void on_requests_end() = 0;
  // A request that the caller may not make, by a state no older than the request. By default it ends the call.
  virtual void on_denied(keyspace::ErrorId error);
  // Lets go of everything that names this call. Called once, while the handler is still whole.
  virtual void on_closed() {}
  // Before on_closed(), if it was the client who ended the call.
  virtual void on_cancelled() {}

  [[nodiscard]] Context& context() { return context_; }
  [[nodiscard]] bool is_open() const { return wire_ != nullptr; }
  [[nodiscard]] Method method() const { return method_; }
  // Of an open call.
  [[nodiscard]] net::ServerCall& wire() { return *wire_; }
  // The client would rather be refused than wait for a leader.
  [[nodiscard]] bool requires_leader() { return wire_->header("hasleader") == "true"; }

  // Ends the call.
  void finish(const net::GrpcStatus& status);
  void answer(std::string message);
  void answer(std::vector<std::string> pieces);
  // With a hint when to ask again, where the server is at one of its limits.
  void fail(keyspace::ErrorId error);
  void fail(keyspace::GrpcCode code, std::string_view text) { finish(status_of(code, text)); }

  [[nodiscard]] const access::Rules& rules() { return context_.gate().rules(); }
  [[nodiscard]] Caller& caller() { return caller_; }
  // Checks the kept request again by the state as it is.
  [[nodiscard]] access::Check check_again() { return request_ ? check_access(*request_) : check_caller(); }
  // The first request is kept, but not by the key-value service: a write is checked by its command, and a read keeps
  // the canonical bytes itself. The view lives as long as the call.
  ByteView keep_request(ByteView message) { return request_.emplace(message); }
  [[nodiscard]] ByteView kept_request() const { return *request_; }
  // Counts and audits an attempt to log in whose password matched `hash`. Null unless that is the user's hash.
  [[nodiscard]] const access::User* conclude_login(const std::string& name, const std::string& hash);

 private:
  class HeldRequests;
  [[nodiscard]] access::Check check_access(ByteView message);
  [[nodiscard]] bool has_unverified_password() { return caller_.kind == Caller::Kind::kPassword && rules().enabled(); }
  void admit(ByteView message, const access::Check& check);
  // Called before each on_admitted().
  virtual void on_caller_checked() {}
  // Words the error as the method's service does.
  void fail_before_handling(keyspace::ErrorId error);
  [[nodiscard]] AuditEvent audit_event(const access::Rights* rights, std::string range, std::string_view verdict);
  void close(bool succeeded);

  Context& context_;
  net::ServerCall* wire_;
  Method method_;
  Instant began_;
  Caller caller_;
  std::optional<std::string> request_;
  std::unique_ptr<HeldRequests> held_;  // null until a request has to wait
  std::unique_ptr<AuditEvent> audit_;   // to be recorded when the call ends
};

// One request, one answer, at most one ticket at a time.
class UnaryCall : public Call {
 public:
  UnaryCall(Context& context, net::ServerCall& wire, Method method);
  void on_admitted(ByteView message) final;
  void on_requests_end() final;
  void on_applied(node::Ticket ticket, const keyspace::Reply& reply) final;
  void on_ready(node::Ticket ticket) final;
  void on_kept_alive(node::Ticket ticket, std::span<const int64_t> ttl_ms) final;
  void on_change_done(node::Ticket ticket) final;
  void on_refused(node::Ticket ticket, keyspace::ErrorId error) final;

 protected:
  virtual void on_request(ByteView message) = 0;
  virtual void applied(const keyspace::Reply& reply);
  virtual void ready();
  virtual void lease_time_known(int64_t left_ms);
  virtual void changed();
  virtual void refused(keyspace::ErrorId error) { fail(error); }
  void on_closed() override;

  // What the client asks for; refused() if the gate does not let it through.
  void write(const keyspace::CommandHeader& header, ByteView body, Share share = Share::kData);
  // A change of users, members, settings or alarms.
  void write_as_root(const keyspace::InternalCommand& command);
  // With an admission that the handler got from the gate itself.
  void propose(const Gate::Admission& admission, const keyspace::CommandHeader& header, ByteView body);
  void read();
  // From the state of this server, as it is; ready() may be called at once.
  void read_here();
  void read_at_least(Revision revision);
  // read_here(); or, if the client names a revision that it has seen (conclave-min-revision), once that is here.
  void read_serializable();
  void ask_lease_time(LeaseId lease);
  void change(const node::MemberChange& change);
  // Parses with protobuf; false: the call was ended with kMalformed.
  template <class Message>
  [[nodiscard]] bool parse(ByteView bytes, Message& message) {
    if (message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return true;
    fail(keyspace::ErrorId::kMalformed);
    return false;
  }

 private:
  void check_and_propose(const keyspace::CommandHeader& header, ByteView body);

  bool asked_ = false;
  bool is_proven_ = false;  // by a read round or an entry, the state here is no older than the call
  bool is_proving_ = false;
  uint64_t admitted_by_rules_ = 0;
  // Of the write under way. It has no share of the quota if it is root's.
  std::optional<Share> share_;
  uint32_t retries_ = 0;
  node::Ticket ticket_ = 0;
};

}  // namespace conclave::api
