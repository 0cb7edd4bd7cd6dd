// The load of `conclave bench locks`, which uses native sessions, many on each stream.
#include <algorithm>
#include <memory>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/random.h"
#include "base/reasons.h"
#include "cli/bench/bench.h"
#include "client/session_description.h"
#include "conclave/reasons.h"
#include "conclave/v1/session.pb.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

constexpr Duration kPauseAfterRefusal = 10ms;

// In the "own" workload, an operation is an acquire and its release. In "contended", it is one grant, and its latency
// is the time since the previous grant. The sessions outlast the run without renewal, and then expire.
class SessionLockLoad final : public BenchLoad {
 public:
  explicit SessionLockLoad(BenchContext& context)
      : context_(context), is_contended_(context.options().workload == "contended") {
    Random random(static_cast<uint64_t>(to_nanoseconds(context.now())));
    const uint64_t run = random.next();
    const size_t streams = std::min(context.options().connections, context.options().clients);
    streams_.resize(streams);
    for (size_t i = 0; i < context.options().clients; ++i) {
      Client client;
      client.session = static_cast<int64_t>(random.next() >> 1 | 1);
      client.stream = i % streams;
      client.name = is_contended_ ? fmt::format("{}locks/{:x}", context.options().prefix, run)
                                  : fmt::format("{}locks/{:x}/{}", context.options().prefix, run, i);
      client_index_by_session_.emplace(client.session, clients_.size());
      clients_.push_back(std::move(client));
    }
  }

  void prepare(std::function<void()> ready) override {
    for (size_t i = 0; i < streams_.size(); ++i) {
      streams_[i] = context_.channel(i).open(
          rpc::sessions::kSession.path,
          {.on_message = [this](ByteView message) { on_message(message); },
           .on_finished = [this](const net::GrpcStatus& status) { context_.meter().record_failure(status); }});
    }
    context_.for_each(
        clients_.size(),
        [this](size_t index, std::function<void()> done) {
          Client& client = clients_[index];
          client.opened = std::move(done);
          v1::SessionRequest& request = client.request;
          request.set_session(client.session);
          v1::OpenSession& open = *request.mutable_open();
          open.set_session(client.session);
          open.set_secret(std::string(16, 's'));
          open.set_ttl_ms(to_milliseconds(2min + context_.options().run_duration));
          open.set_description(client::describe_own_session("conclave bench locks"));
          send(client);
        },
        std::move(ready));
  }

  void begin() override {
    last_grant_at_ = context_.now();
    for (Client& client : clients_) acquire(client);
  }

 private:
  struct Client {
    int64_t session = 0;
    size_t stream = 0;
    std::string name;
    uint64_t sequence = 0;
    v1::SessionRequest request;  // the pending request, kept for retries
    int64_t token = 0;           // zero while the client waits for the lock
    Instant acquire_started_at{};
    std::function<void()> opened;
  };

  void send(Client& client) { streams_[client.stream]->send(client.request.SerializeAsString()); }
  void send_operation(Client& client) {
    client.request.Clear();
    client.request.set_session(client.session);
    client.request.set_sequence(++client.sequence);
  }
  void acquire(Client& client) {
    client.acquire_started_at = context_.now();
    client.token = 0;
    send_operation(client);
    client.request.mutable_acquire()->add_names(client.name);
    send(client);
  }
  void granted(Client& client, int64_t token) {
    // An immediate grant may be reported twice, by the response and by a notification.
    if (client.token != 0) return;
    client.token = token;
    if (is_contended_) {
      const Instant now = context_.now();
      context_.meter().done(now - std::exchange(last_grant_at_, now));
    }
    send_operation(client);
    client.request.mutable_release()->set_name(client.name);
    client.request.mutable_release()->set_token(token);
    send(client);
  }

  void on_message(ByteView message) {
    v1::SessionResponse response;
    if (!response.ParseFromArray(message.data(), static_cast<int>(message.size()))) return;
    const auto found = client_index_by_session_.find(response.session());
    if (found == client_index_by_session_.end()) return;
    Client& client = clients_[found->second];
    if (response.has_error()) return on_error(client, response);
    if (response.has_opened() && client.opened) {
      std::exchange(client.opened, nullptr)();
    } else if (response.has_claimed() && response.sequence() == client.sequence) {
      for (const v1::ClaimState& claim : response.claimed().claims()) {
        if (claim.granted()) granted(client, claim.token());
      }
    } else if (response.has_granted()) {
      granted(client, response.granted().token());
    } else if (response.has_ended()) {
      context_.meter().record_failure(
          {.code = net::grpc_code::kUnavailable, .message = "a session was ended or handed over"});
    } else if (response.has_released() && response.sequence() == client.sequence) {
      if (!is_contended_) context_.meter().done(context_.now() - client.acquire_started_at);
      acquire(client);
    }
  }
  // Retries a request that was definitely not applied. After any other error, this client stops.
  void on_error(Client& client, const v1::SessionResponse& response) {
    const std::string& reason = response.error().reason();
    context_.meter().record_failure(
        {.code = response.error().code(), .message = response.error().message(), .reason = reason});
    if (response.sequence() != client.request.sequence()) return;
    if (!reason::is_server_trouble(reason)) return;
    context_.loop().call_at(context_.now() + kPauseAfterRefusal, [this, &client] { send(client); });
  }

  BenchContext& context_;
  const bool is_contended_;
  std::vector<std::unique_ptr<net::ClientCall>> streams_;
  std::vector<Client> clients_;
  std::unordered_map<int64_t, size_t> client_index_by_session_;
  Instant last_grant_at_;
};

}  // namespace

std::unique_ptr<BenchLoad> make_session_lock_load(BenchContext& context) {
  return std::make_unique<SessionLockLoad>(context);
}

}  // namespace conclave::cli
