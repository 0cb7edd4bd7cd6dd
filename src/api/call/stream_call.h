// The base of streaming calls.
//
// A stream with the `hasleader` header ends after three election timeouts without a leader. Unlike etcd, we do not
// refuse new streams during a short election, because clients reopen their watches right after a server dies and would
// give up on that error. Our own watches end then without that header: their clients could not tell a server that is
// cut off from a cluster in which nothing changes.
//
// A stalled server (node::Replica::is_stalled) ends every stream that is not about the server itself, whatever its
// headers. That includes renewals, although they would work: a waiter that cannot be told of its grant must not keep
// its place in line.
//
// A stream stays open when its token grows old, but not when its login is revoked or it loses a permission that it
// needs. It then ends with "leader changed", so that the client reconnects and only its forbidden requests are refused.
#pragma once

#include <functional>
#include <memory>
#include <utility>

#include "api/call/call.h"
#include "api/common/limits.h"

namespace conclave::api {

class StreamCall : public Call, public RoleListener, public RulesListener, public TimerTarget {
 public:
  StreamCall(Context& context, net::ServerCall& wire, const Method& method);
  void on_role_changed() final;
  void on_rules_changed() final;
  void on_namespaces_changed() final;
  void on_timer(Instant now) final;

 protected:
  // Called after the access rules changed. The stream is closed if this returns false.
  [[nodiscard]] virtual bool is_still_authorized() { return recheck_access().allows(); }
  // A server that has just started may not have applied the key of the client's token yet, and asks the leader first.
  [[nodiscard]] bool outlasts_election() const final { return true; }
  void on_closed() override;
  // Makes the stream end once this server has been without a leader for longer than an election takes, so that its
  // client resumes on another server. Call it in the constructor.
  void end_when_cut_off();
  // Counts one more watch, or returns false if the payer has reached its limit on this server.
  [[nodiscard]] bool add_watch();
  // `key_bytes` are those of the watches, and of the requests for them that still wait.
  void set_watch_count(size_t count, size_t key_bytes = 0);
  [[nodiscard]] bool has_stream_room();

 private:
  // Ends a stream for which its namespace had no room. It is not refused at once, so that a renewal on it passes.
  class SurplusTimer final : public TimerTarget {
   public:
    explicit SurplusTimer(StreamCall& call) : call_(call) {}
    void on_timer(Instant now) override;

   private:
    StreamCall& call_;
  };
  class StallTimer final : public StallListener, public TimerTarget {
   public:
    explicit StallTimer(StreamCall& call) : call_(call) {}
    void on_stalled() override { call_.end_for_stall(); }
    void on_timer(Instant /*now*/) override { call_.end_for_stall(); }

   private:
    StreamCall& call_;
  };
  [[nodiscard]] bool is_of_own_client() const;
  void end_when_stalled();
  void end_for_stall();
  // Only a stream that reads has a payer.
  [[nodiscard]] keyspace::NamespaceId team() const { return payer().is_set() ? payer() : callers_team_; }
  void uncount();
  void update_no_leader_timer();

  std::shared_ptr<Account> watch_account_;  // where this stream and its watches are counted
  keyspace::NamespaceId callers_team_;
  size_t watch_count_ = 0;
  size_t key_bytes_ = 0;
  SurplusTimer surplus_timer_{*this};
  StallTimer stall_timer_{*this};
  bool requires_leader_ = false;
};

// Ends a call that pins old revisions in memory if its client reads nothing for kSlowReaderTimeout.
class SlowReaderTimeout final : public TimerTarget {
 public:
  // `end` is called on timeout and must end the call.
  SlowReaderTimeout(Context& context, std::function<void()> end) : context_(context), on_timeout_(std::move(end)) {}
  // Starts or restarts the timeout.
  void begin() {
    is_running_ = true;
    context_.timers().set(*this, context_.now() + kSlowReaderTimeout);
  }
  void stop() {
    is_running_ = false;
    context_.timers().stop(*this);
  }
  [[nodiscard]] bool is_running() const { return is_running_; }
  void on_timer(Instant now) override;

 private:
  Context& context_;
  std::function<void()> on_timeout_;
  bool is_running_ = false;
};

}  // namespace conclave::api
