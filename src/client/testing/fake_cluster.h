// FakeCluster serves the conclave.v1 session API over real connections, from one thread and one in-memory state. Locks
// are granted in arrival order. Tests inject faults, such as silent servers, broken streams and revoked claims.
// Sessions never expire unless a test expires them.
#pragma once

#include <algorithm>
#include <deque>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/assert.h"
#include "conclave/v1/session.pb.h"
#include "env/posix/clock.h"
#include "etcd/rpc.pb.h"
#include "net/loop/loop.h"
#include "net/server.h"

namespace conclave::client {

class FakeCluster {
 public:
  explicit FakeCluster(size_t servers) {
    for (size_t i = 0; i < servers; ++i) servers_.push_back(std::make_unique<FakeServer>(*this));
    loop_.add_turn_end_callback([this](Instant) {
      for (const auto& server : servers_) server->port->flush();
    });
    thread_ = std::thread([this]() noexcept { loop_.run(); });
  }
  FakeCluster(const FakeCluster&) = delete;
  FakeCluster& operator=(const FakeCluster&) = delete;
  ~FakeCluster() {
    loop_.stop();
    thread_.join();
  }

  [[nodiscard]] std::string endpoints() const {
    std::string list;
    for (const auto& server : servers_) {
      list += fmt::format("{}127.0.0.1:{}", list.empty() ? "" : ",", server->port->port());
    }
    return list;
  }

  // ---- Fault injection. Each function returns once the fault is in effect. ----
  // Makes all servers stop responding. silence_connected_servers() affects only those with an open stream.
  void set_silent(bool silent) {
    run_on_loop([&] {
      for (const auto& server : servers_) server->silent = silent;
    });
  }
  void silence_connected_servers() {
    run_on_loop([&] {
      for (const auto& server : servers_) server->silent = !server->streams.empty();
    });
  }
  void set_corrupt(bool corrupt) {
    run_on_loop([&] { has_corrupt_alarm_ = corrupt; });
  }
  void set_renewing(bool renewing) {
    run_on_loop([&] { renews_sessions_ = renewing; });
  }
  // The first attempt of a transfer stays in doubt, and each further one is refused as OVERLOADED.
  void leave_transfers_in_doubt() {
    run_on_loop([&] { leaves_transfers_in_doubt_ = true; });
  }
  void ignore_attach_requests() {
    run_on_loop([&] { ignores_attach_requests_ = true; });
  }
  void end_streams() {
    run_on_loop([&] {
      for (const auto& server : servers_) {
        const auto streams = server->streams;
        for (Stream* const stream : streams) stream->end();
      }
    });
  }
  void lose(const std::string& name, v1::Lost::Reason reason) {
    run_on_loop([&] {
      const Claim owner = claim_queues_.at(name).front();
      v1::SessionResponse lost;
      lost.mutable_lost()->set_name(name);
      lost.mutable_lost()->set_token(owner.token);
      lost.mutable_lost()->set_reason(reason);
      push(owner.session, std::move(lost));
      remove(name, owner.session);
    });
  }
  // Assigns the item to every session.
  void assign(const std::string& pool, const std::string& item, int64_t token) {
    run_on_loop([&] {
      for (const auto& [id, session] : sessions_) {
        v1::SessionResponse assigned;
        assigned.mutable_items()->set_pool(pool);
        v1::OwnedItem& yours = *assigned.mutable_items()->add_yours();
        yours.set_item(item);
        yours.set_token(token);
        push(id, std::move(assigned));
      }
    });
  }
  void expire(int64_t session) {
    run_on_loop([&] {
      v1::SessionResponse ended;
      ended.mutable_ended()->set_reason(v1::SessionEnded::EXPIRED);
      push(session, std::move(ended));
      forget(session);
    });
  }
  // Tells the session to move, as a lagging server would.
  void move(int64_t session) {
    run_on_loop([&] {
      v1::SessionResponse ended;
      ended.mutable_ended()->set_reason(v1::SessionEnded::MOVED);
      push(session, std::move(ended));
      sessions_.at(session).stream = nullptr;
    });
  }
  // Returns the number of open streams on each server, in the order of endpoints().
  [[nodiscard]] std::vector<size_t> streams() {
    std::vector<size_t> all;
    run_on_loop([&] {
      for (const auto& server : servers_) all.push_back(server->streams.size());
    });
    return all;
  }
  void send_release_request(const std::string& name, const std::string& note) {
    run_on_loop([&] {
      const Claim owner = claim_queues_.at(name).front();
      v1::SessionResponse wanted;
      wanted.mutable_release_requested()->set_name(name);
      wanted.mutable_release_requested()->set_token(owner.token);
      wanted.mutable_release_requested()->set_note(note);
      push(owner.session, std::move(wanted));
    });
  }

  // Applies transactions but delays their responses until answer_transactions(). `seen` is called for each, on the
  // cluster's thread.
  void delay_transaction_responses(std::function<void()> seen = [] {}) {
    run_on_loop([&] {
      delays_transactions_ = true;
      on_transaction_delayed_ = std::move(seen);
    });
  }
  void answer_transactions() {
    run_on_loop([&] {
      delays_transactions_ = false;
      for (Unary* const each : std::exchange(delayed_transactions_, {})) each->answer();
    });
  }

  // Delays the responses to keep-alives until answer_keep_alives().
  void delay_keep_alive_responses() {
    run_on_loop([&] { delays_keep_alives_ = true; });
  }
  void answer_keep_alives() {
    run_on_loop([&] {
      delays_keep_alives_ = false;
      for (const auto& [stream, response] : std::exchange(delayed_keep_alives_, {})) stream->send(response);
    });
  }

  // ---- Inspection ----
  [[nodiscard]] size_t sessions() {
    size_t count = 0;
    run_on_loop([&] { count = sessions_.size(); });
    return count;
  }
  [[nodiscard]] size_t claim_count(const std::string& name) {
    size_t count = 0;
    run_on_loop([&] { count = claim_queues_.contains(name) ? claim_queues_.at(name).size() : 0; });
    return count;
  }
  struct Counts {
    size_t streams = 0;
    size_t keep_alives = 0;       // the number of keep-alive messages
    size_t sessions_renewed = 0;  // the number of sessions in those messages
    size_t attached = 0;
    size_t transactions = 0;
    std::map<std::string, size_t> unary;            // by path
    std::map<std::string, std::string> last_unary;  // the last request, by path
  };
  [[nodiscard]] Counts counts() {
    Counts counts;
    run_on_loop([&] { counts = counts_; });
    return counts;
  }
  // Sets the response for unary calls to this path. The default is an empty message.
  void set_answer(const std::string& path, std::string answer) {
    run_on_loop([&] { answers_[path] = std::move(answer); });
  }
  // Makes the next `count` unary calls fail with `status`.
  void refuse_unary_calls(size_t count, const net::GrpcStatus& status) {
    run_on_loop([&] { unary_refusals_.assign(count, status); });
  }
  // Called in the cluster's thread for each request, before it is served.
  void on_request(std::function<void(const v1::SessionRequest&)> seen) {
    run_on_loop([&] { on_request_ = std::move(seen); });
  }

 private:
  struct Claim {
    int64_t session = 0;
    int64_t token = 0;
    uint64_t sequence = 0;  // the operation that created the claim
    std::string value;
    bool is_campaign = false;
  };
  class Stream;
  struct SessionState {
    std::string secret;
    int64_t ttl_ms = 0;
    Stream* stream = nullptr;
    std::map<uint64_t, v1::SessionResponse> responses_by_sequence;
  };

  struct FakeServer final : net::Service {
    explicit FakeServer(FakeCluster& of)
        : cluster(of), port(std::move(*net::Server::listen(cluster.loop_, *this, {}))) {}
    std::unique_ptr<net::CallHandler> open(net::ServerCall& call) override {
      if (call.path() == "/conclave.v1.Sessions/Session") return std::make_unique<Stream>(*this, call);
      // Like etcd, it does not say which cluster it is.
      if (call.path() == "/conclave.v1.Endpoint/Identify") return nullptr;
      return std::make_unique<Unary>(*this, call);
    }
    void on_http(const net::HttpRequest&, std::function<void(net::HttpResponse)> answer) override { answer({}); }

    FakeCluster& cluster;
    bool silent = false;
    std::set<Stream*> streams;
    std::unique_ptr<net::Server> port;
  };

  class Stream final : public net::CallHandler {
   public:
    Stream(FakeServer& server, net::ServerCall& call) : server_(server), call_(&call) {
      server_.streams.insert(this);
      ++server_.cluster.counts_.streams;
    }
    Stream(const Stream&) = delete;
    Stream& operator=(const Stream&) = delete;
    ~Stream() override { leave(); }
    void on_message(ByteView message) override {
      v1::SessionRequest request;
      ASSERT(request.ParseFromArray(message.data(), static_cast<int>(message.size())));
      if (server_.cluster.on_request_) server_.cluster.on_request_(request);
      if (!server_.silent) server_.cluster.serve(*this, request);
    }
    void on_half_close() override { end(); }
    void on_cancel() override { leave(); }
    void send(const v1::SessionResponse& response) {
      if (call_ != nullptr && !server_.silent) call_->send(response.SerializeAsString());
    }
    void end() {
      if (call_ == nullptr) return;
      net::ServerCall& call = *call_;
      leave();
      call.finish({.code = net::grpc_code::kUnavailable, .message = "the server goes away"});
    }

   private:
    void leave() {
      if (std::exchange(call_, nullptr) == nullptr) return;
      server_.streams.erase(this);
      std::erase_if(server_.cluster.delayed_keep_alives_, [this](const auto& held) { return held.first == this; });
      for (auto& [id, session] : server_.cluster.sessions_) {
        if (session.stream == this) session.stream = nullptr;
      }
    }
    FakeServer& server_;
    net::ServerCall* call_;
  };

  // Handles a unary call. A transaction checks its guards against the claims and stores nothing. Other calls get the
  // response from set_answer().
  class Unary final : public net::CallHandler {
   public:
    Unary(FakeServer& server, net::ServerCall& call) : server_(server), call_(call), path_(call.path()) {}
    Unary(const Unary&) = delete;
    Unary& operator=(const Unary&) = delete;
    ~Unary() override { server_.cluster.delayed_transactions_.erase(this); }
    void on_message(ByteView message) override { request_ = message; }
    void on_half_close() override {
      ++server_.cluster.counts_.unary[path_];
      server_.cluster.counts_.last_unary[path_] = request_;
      if (server_.silent) return;
      if (auto& refusals = server_.cluster.unary_refusals_; !refusals.empty()) {
        const net::GrpcStatus status = refusals.back();
        refusals.pop_back();
        return call_.finish(status);
      }
      const bool is_transaction = path_ == "/etcdserverpb.KV/Txn";
      answer_ = is_transaction ? server_.cluster.execute_transaction(request_) : server_.cluster.answers_[path_];
      if (is_transaction && server_.cluster.delays_transactions_) {
        server_.cluster.delayed_transactions_.insert(this);
        server_.cluster.on_transaction_delayed_();
      } else {
        answer();
      }
    }
    void on_cancel() override { server_.cluster.delayed_transactions_.erase(this); }
    void answer() {
      call_.send(std::move(answer_));
      call_.finish({});
    }

   private:
    FakeServer& server_;
    net::ServerCall& call_;
    const std::string path_;
    std::string request_;
    std::string answer_;
  };

  void run_on_loop(const std::function<void()>& work) {
    std::promise<void> done;
    loop_.post([&] {
      work();
      done.set_value();
    });
    done.get_future().wait();
  }

  void push(int64_t session, v1::SessionResponse&& response) {
    const auto found = sessions_.find(session);
    if (found == sessions_.end() || found->second.stream == nullptr) return;
    response.set_session(session);
    set_revision_of(response);
    found->second.stream->send(response);
  }
  void set_revision_of(v1::SessionResponse& response) {
    response.mutable_place()->set_index(static_cast<uint64_t>(revision_));
    response.mutable_place()->set_revision(revision_);
  }
  static void refuse(v1::SessionResponse& response, uint32_t code, const std::string& reason) {
    response.mutable_error()->set_code(code);
    response.mutable_error()->set_reason(reason);
    response.mutable_error()->set_message(reason + ": said the test");
  }

  void serve(Stream& stream, const v1::SessionRequest& request) {
    v1::SessionResponse response;
    response.set_session(request.session());
    response.set_sequence(request.sequence());
    if (request.has_keep_alive()) {
      ++counts_.keep_alives;
      response.mutable_kept()->set_id(request.keep_alive().id());
      for (const int64_t session : request.keep_alive().sessions()) {
        ++counts_.sessions_renewed;
        if (!sessions_.contains(session)) {
          response.mutable_kept()->add_gone(session);
        } else if (!renews_sessions_) {
          response.mutable_kept()->add_failed(session);
        }
      }
      if (delays_keep_alives_) return delayed_keep_alives_.emplace_back(&stream, response), void();
      return stream.send(response);
    }
    if (request.has_open() && has_corrupt_alarm_) {
      refuse(response, 15, "CORRUPT");
      return stream.send(response);
    }
    if (request.has_open()) {
      SessionState& session = sessions_[request.session()];
      session.secret = request.open().secret();
      session.ttl_ms = request.open().ttl_ms();
      session.stream = &stream;
      response.mutable_opened()->set_ttl_ms(session.ttl_ms);
      set_revision_of(response);
      return stream.send(response);
    }
    const auto found = sessions_.find(request.session());
    if (found == sessions_.end()) {
      refuse(response, 5, "SESSION_EXPIRED");
      return stream.send(response);
    }
    SessionState& session = found->second;
    if (request.has_attach()) {
      if (ignores_attach_requests_) return;
      ++counts_.attached;
      session.stream = &stream;
      response.mutable_attached()->set_ttl_ms(session.ttl_ms);
      for (const auto& [name, line] : claim_queues_) {
        for (const Claim& claim : line) {
          if (claim.session != request.session()) continue;
          v1::Claim& listed = *response.mutable_attached()->add_claims();
          listed.set_name(name);
          listed.set_kind(claim.is_campaign ? v1::ELECTION : v1::LOCK);
          listed.set_token(claim.token);
          listed.set_granted(&claim == &line.front());
        }
      }
    } else if (request.has_close()) {
      response.mutable_closed();
      set_revision_of(response);
      stream.send(response);
      return forget(request.session());
    } else if (request.has_transfer() && leaves_transfers_in_doubt_) {
      refuse(response, request.again() ? 8 : 14, request.again() ? "OVERLOADED" : "UNKNOWN_OUTCOME");
    } else if (const auto before = session.responses_by_sequence.find(request.sequence());
               before != session.responses_by_sequence.end()) {
      response = before->second;
    } else {
      execute_operation(request, response);
      if (request.sequence() != 0) session.responses_by_sequence[request.sequence()] = response;
    }
    set_revision_of(response);
    stream.send(response);
  }

  void execute_operation(const v1::SessionRequest& request, v1::SessionResponse& response) {
    if (request.has_acquire()) {
      const v1::Acquire& acquire = request.acquire();
      const bool blocked = std::ranges::any_of(
          acquire.names(), [this](const std::string& name) { return !claim_queues_[name].empty(); });
      if (acquire.try_() && blocked) return refuse(response, 10, "WOULD_BLOCK");
      ++revision_;
      for (const std::string& name : acquire.names()) enqueue_claim(request, name, {}, false, response);
    } else if (request.has_campaign()) {
      ++revision_;
      enqueue_claim(request, request.campaign().name(), request.campaign().value(), true, response);
      notify_observers(request.campaign().name());
    } else if (request.has_serve()) {
      response.mutable_joined()->set_revision(++revision_);
    } else if (request.has_cancel()) {
      response.mutable_cancelled();
      for (const std::string& name : request.cancel().names()) remove(name, request.session());
    } else if (request.has_release()) {
      response.mutable_released()->set_held(remove(request.release().name(), request.session()));
    } else if (request.has_resign()) {
      response.mutable_released()->set_held(remove(request.resign().name(), request.session()));
    } else if (request.has_transfer()) {
      transfer(request, response);
    } else if (request.has_proclaim()) {
      claim_queues_[request.proclaim().name()].front().value = request.proclaim().value();
      response.mutable_proclaimed()->set_revision(++revision_);
      notify_observers(request.proclaim().name());
    } else if (request.has_observe()) {
      observers_[request.observe().name()].insert(request.session());
      *response.mutable_leadership() = leadership(request.observe().name());
      response.mutable_leadership()->set_first(true);
    } else if (request.has_stop_observing()) {
      observers_[request.stop_observing().name()].erase(request.session());
    }
  }

  void enqueue_claim(const v1::SessionRequest& request, const std::string& name, const std::string& value,
                     bool is_campaign, v1::SessionResponse& response) {
    std::deque<Claim>& line = claim_queues_[name];
    line.push_back({.session = request.session(),
                    .token = revision_,
                    .sequence = request.sequence(),
                    .value = value,
                    .is_campaign = is_campaign});
    v1::ClaimState& state = *response.mutable_claimed()->add_claims();
    state.set_name(name);
    state.set_token(revision_);
    state.set_granted(line.size() == 1);
  }

  void transfer(const v1::SessionRequest& request, v1::SessionResponse& response) {
    const std::string& name = request.transfer().name();
    std::deque<Claim>& line = claim_queues_[name];
    const auto found = std::ranges::find(line, request.transfer().to(), &Claim::session);
    if (found == line.end()) return refuse(response, 5, "NO_CANDIDATE");
    Claim next = std::move(*found);
    line.erase(found);
    line.insert(line.begin() + 1, std::move(next));
    response.mutable_released()->set_held(remove(name, request.session()));
  }

  // Returns whether the claim existed.
  bool remove(const std::string& name, int64_t session) {
    std::deque<Claim>& line = claim_queues_[name];
    const auto found = std::ranges::find(line, session, &Claim::session);
    if (found == line.end()) return false;
    const bool owned = found == line.begin();
    const bool was_campaign = found->is_campaign;
    ++revision_;
    line.erase(found);
    if (owned && !line.empty()) {
      v1::SessionResponse granted;
      granted.mutable_granted()->set_name(name);
      granted.mutable_granted()->set_token(line.front().token);
      push(line.front().session, std::move(granted));
    }
    if (was_campaign) notify_observers(name);
    return true;
  }

  void forget(int64_t session) {
    std::vector<std::string> names;
    names.reserve(claim_queues_.size());
    for (const auto& [name, line] : claim_queues_) names.push_back(name);
    for (const std::string& name : names) remove(name, session);
    sessions_.erase(session);
  }

  v1::Leadership leadership(const std::string& name) {
    v1::Leadership leadership;
    leadership.set_name(name);
    leadership.set_mod_revision(revision_);
    const std::deque<Claim>& line = claim_queues_[name];
    if (line.empty()) return leadership;
    leadership.set_token(line.front().token);
    leadership.set_value(line.front().value);
    return leadership;
  }
  void notify_observers(const std::string& name) {
    for (const int64_t session : observers_[name]) {
      v1::SessionResponse seen;
      *seen.mutable_leadership() = leadership(name);
      push(session, std::move(seen));
    }
  }

  std::string execute_transaction(const std::string& bytes) {
    ++counts_.transactions;
    etcdserverpb::TxnRequest request;
    ASSERT(request.ParseFromString(bytes));
    etcdserverpb::TxnResponse response;
    bool holds = true;
    for (const auto& compare : request.compare()) {
      const int64_t found = create_revision(compare.key());
      holds = holds && found == compare.create_revision();
      if (found == 0) {
        response.add_responses()->mutable_response_range();
      } else {
        auto& kv = *response.add_responses()->mutable_response_range()->add_kvs();
        kv.set_key(compare.key());
        kv.set_create_revision(found);
      }
    }
    response.set_succeeded(holds);
    if (holds) {
      response.clear_responses();
      response.mutable_header()->set_revision(++revision_);
      for (int i = 0; i < request.success_size(); ++i) response.add_responses()->mutable_response_put();
    }
    return response.SerializeAsString();
  }
  // Returns the token of the claim with this key, or zero.
  int64_t create_revision(const std::string& key) {
    const size_t slash = key.rfind('/');
    for (const Claim& claim : claim_queues_[key.substr(0, slash)]) {
      if (fmt::format("{:x}", claim.session) == key.substr(slash + 1)) return claim.token;
    }
    return 0;
  }

  env::PosixClock clock_;
  net::Loop loop_{clock_};
  std::map<int64_t, SessionState> sessions_;
  std::map<std::string, std::deque<Claim>> claim_queues_;
  std::map<std::string, std::set<int64_t>> observers_;
  int64_t revision_ = 1;
  bool renews_sessions_ = true;
  bool has_corrupt_alarm_ = false;
  bool leaves_transfers_in_doubt_ = false;
  bool ignores_attach_requests_ = false;
  bool delays_keep_alives_ = false;
  std::vector<std::pair<Stream*, v1::SessionResponse>> delayed_keep_alives_;
  bool delays_transactions_ = false;
  std::set<Unary*> delayed_transactions_;
  std::function<void()> on_transaction_delayed_;
  std::map<std::string, std::string> answers_;  // by path
  std::vector<net::GrpcStatus> unary_refusals_;
  Counts counts_;
  std::function<void(const v1::SessionRequest&)> on_request_;
  std::vector<std::unique_ptr<FakeServer>> servers_;
  std::thread thread_;
};

}  // namespace conclave::client
