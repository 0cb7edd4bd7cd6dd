// Calls that stream. A stream whose client asked for a leader (`hasleader`) is ended with "no leader" once this server
// has been without one for three election timeouts: at once where that is so already. (etcd refuses a new one as soon
// as no leader is known. Its clients open their watches anew the moment a server dies and give them up at that answer;
// an election here takes milliseconds then, in which they would come.) One for whom the past is kept has to read on.
//
// A stream outlives its token, but not its permissions. When it loses one it ends as after a change of the leader, so
// that its client comes back where it was and is refused only what is forbidden.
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
  // Asked after the rules changed.
  [[nodiscard]] virtual bool may_go_on() { return check_again().allows(); }
  void on_closed() override;

 private:
  // A read round after which the token, if it is still valid, is not looked at again. Without the round, a revoked
  // token could open a lasting stream at a server that lags.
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

// With a client for whom memory of the past is kept: it is ended where it takes nothing for kHistoryPatience.
class ReaderPatience final : public Timed {
 public:
  // `end` ends the call.
  ReaderPatience(Context& context, std::function<void()> end) : context_(context), end_(std::move(end)) {}
  // From now on anew.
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
