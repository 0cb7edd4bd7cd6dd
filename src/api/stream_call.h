// The base of streaming calls.
//
// A stream with the `hasleader` header ends after three election timeouts without a leader. Unlike etcd, we do not
// refuse new streams during a short election, because clients reopen their watches right after a server dies and would
// give up on that error.
//
// A stream outlives its token, but not its permissions. If it loses one, it ends with "leader changed", so that the
// client reconnects and is refused only the forbidden part.
#pragma once

#include <functional>
#include <utility>

#include "api/call.h"
#include "api/limits.h"

namespace conclave::api {

class StreamCall : public Call, public RoleListener, public RulesListener, public Timed {
 public:
  StreamCall(Context& context, net::ServerCall& wire, Method method);
  void on_role_changed() final;
  void on_rules_changed() final;
  void on_time(Instant now) final;

 protected:
  // Called after the access rules changed. The stream is closed if this returns false.
  [[nodiscard]] virtual bool may_go_on() { return check_again().allows(); }
  void on_closed() override;

 private:
  // Confirms the stream's token with a read round, after which the token is not checked again. Without the round, a
  // revoked token could open a lasting stream on a lagging server.
  class Settling final : public Waiter {
   public:
    explicit Settling(StreamCall& call) : call_(call) {}
    void on_ready(node::Ticket) override;
    void on_refused(node::Ticket, keyspace::ErrorId) override;
    node::Ticket ticket = 0;

   private:
    StreamCall& call_;
  };
  void on_caller_checked() final;
  void end_unless_led();

  Settling settling_{*this};
  bool has_asked_to_settle_ = false;
  bool requires_leader_ = false;
};

// Ends a call that pins old revisions in memory if its client reads nothing for kHistoryPatience.
class ReaderPatience final : public Timed {
 public:
  // `end` is called on timeout and must end the call.
  ReaderPatience(Context& context, std::function<void()> end) : context_(context), end_(std::move(end)) {}
  // Starts or restarts the timeout.
  void begin() {
    runs_ = true;
    context_.timers().set(*this, context_.now() + kHistoryPatience);
  }
  void stop() {
    runs_ = false;
    context_.timers().stop(*this);
  }
  [[nodiscard]] bool runs() const { return runs_; }
  void on_time(Instant now) override;

 private:
  Context& context_;
  std::function<void()> end_;
  bool runs_ = false;
};

}  // namespace conclave::api
