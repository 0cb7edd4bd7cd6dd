#include "sim/node/service_host.h"

#include <utility>

#include "api/service.h"
#include "base/assert.h"
#include "coordination/common/command_builder.h"

namespace conclave::sim {
namespace {

constexpr Duration kAnswerDelay = std::chrono::microseconds(100);
// Hashing a password takes long enough that the rules or the password sometimes change in the meantime.
constexpr Duration kPasswordHashMeanTime = std::chrono::milliseconds(20);
// The check reads the whole state, so doing it after every turn would slow the suites down.
constexpr uint64_t kTurnsPerCoordinationCheck = 64;

}  // namespace

class ServiceHost::SimulatedCall final : public net::ServerCall {
 public:
  SimulatedCall(ServiceHost& host, uint64_t id, ServiceCall call)
      : host_(host),
        id_(id),
        call_(std::make_shared<const ServiceCall>(std::move(call))),
        bearer_("Bearer " + call_->credentials.token) {}

  std::string_view path() const override { return call_->path; }
  std::string_view header(std::string_view name) const override {
    const Credentials& shown = call_->credentials;
    if (shown.token.empty() || name != (shown.uses_bearer_header ? "authorization" : "token")) return {};
    return shown.uses_bearer_header ? bearer_ : shown.token;
  }
  Instant deadline() const override { return kNever; }
  size_t queued_bytes() const override { return is_client_reading ? 0 : size_t{1} << 30; }
  std::string client() const override { return call_->address; }
  net::ClientIdentity identity() const override {
    const Credentials& shown = call_->credentials;
    return {.is_local = shown.is_local,
            .certificate = shown.certificate.empty() ? net::CertificateKind::kNone : net::CertificateKind::kClient,
            .certificate_name = shown.certificate,
            .is_member = shown.is_member,
            .is_forwarded = shown.is_forwarded};
  }
  void send(std::string message) override {
    host_.world_.digest().add_bytes(message);
    deliver([call = call_, message = std::move(message), applied = host_.replica_.keyspace().applied()] {
      if (call->on_message) call->on_message(message, applied);
    });
  }
  void finish(const net::GrpcStatus& status) override {
    host_.world_.digest().add_bytes(status.message);
    if (call_->on_finish) deliver([call = call_, status] { call->on_finish(status); });
    end();
  }
  void cancel() {
    if (has_ended) return;
    handler->on_cancel();
    end();
  }
  void notify_broken() {
    if (!has_ended && call_->on_broken) deliver([call = call_] { call->on_broken(); });
  }

 private:
  void deliver(Callback callback) {
    ASSERT_MSG(!has_ended, "{} is answered after its end", call_->path);
    if (host_.is_stopping_) return;
    auto send = [&world = host_.world_, callback = std::move(callback)]() mutable {
      world.scheduler().schedule(world.now() + kAnswerDelay, std::move(callback));
    };
    host_.check_.send_when_recorded(host_.replica_.keyspace(), std::move(send));
  }
  void end() {
    ASSERT_MSG(!has_ended, "{} ends twice", call_->path);
    has_ended = true;
    host_.ended_calls_.push_back(id_);
  }

  ServiceHost& host_;
  const uint64_t id_;
  const std::shared_ptr<const ServiceCall> call_;  // shared with the answers in flight
  const std::string bearer_;

 public:
  bool has_ended = false;
  bool is_client_reading = true;
  std::unique_ptr<net::CallHandler> handler;  // declared last, because it refers to the rest
};

ServiceHost::ServiceHost(World& world, NodeCheck& check, size_t node, node::Replica& replica,
                         api::ServiceOptions options, std::function<void()> wake)
    : world_(world),
      check_(check),
      node_(node),
      replica_(replica),
      wake_(std::move(wake)),
      random_(world.decisions().generator("service.host", options.seed)) {
  options.access = access_options();
  service_ = std::make_unique<api::Service>(std::move(options), replica, world.machine(node).clock);
  replica.set_clients(*this);
}

ServiceHost::~ServiceHost() {
  for (const auto& [id, wire] : calls_) wire->notify_broken();
  is_stopping_ = true;
  for (const auto& [id, wire] : calls_) wire->cancel();
}

api::AccessOptions ServiceHost::access_options() {
  api::AccessOptions options{.password_cost = 4};
  options.random_bytes = [this](size_t count) {
    std::string bytes(count, '\0');
    for (char& byte : bytes) byte = static_cast<char>(random_.next());
    return bytes;
  };
  options.run_in_background = [this](std::function<void()> work, std::function<void()> done) {
    Gate& gate = world_.machine(node_).gate;
    if (!gate.is_open()) return;
    world_.scheduler().schedule(gate, world_.now() + random_.exponential(kPasswordHashMeanTime),
                                [this, work = std::move(work), done = std::move(done)] {
                                  work();
                                  done();
                                  wake_();
                                });
  };
  return options;
}

// --- Calls.

void ServiceHost::open(uint64_t id, ServiceCall call) {
  SimulatedCall& wire = *(calls_[id] = std::make_unique<SimulatedCall>(*this, id, std::move(call)));
  wire.handler = service_->open(wire);
  ASSERT_MSG(wire.handler != nullptr, "{} is not served", wire.path());
}

ServiceHost::SimulatedCall* ServiceHost::find_open(uint64_t id) {
  const auto found = calls_.find(id);
  return found == calls_.end() || found->second->has_ended ? nullptr : found->second.get();
}

void ServiceHost::send(uint64_t id, const std::string& message) {
  if (SimulatedCall* wire = find_open(id)) wire->handler->on_message(message);
  wake_();
}

void ServiceHost::half_close(uint64_t id) {
  if (SimulatedCall* wire = find_open(id)) wire->handler->on_half_close();
  wake_();
}

void ServiceHost::cancel(uint64_t id) {
  if (SimulatedCall* wire = find_open(id)) wire->cancel();
  wake_();
}

void ServiceHost::set_client_reading(uint64_t id, bool is_reading) {
  SimulatedCall* wire = find_open(id);
  if (wire == nullptr || std::exchange(wire->is_client_reading, is_reading) || !is_reading) return;
  wire->handler->on_drained();
  wake_();
}

api::Timeline& ServiceHost::timeline() {
  return service_->timeline();
}

void ServiceHost::force_quota(uint64_t bytes) {
  const std::string command =
      coordination::CommandBuilder().put_record(api::kQuotaRecordKey, std::to_string(bytes), {}).build();
  replica_.write(world_.machine(node_).clock.now(), --last_forced_request_, {.kind = keyspace::CommandKind::kInternal},
                 command);
  wake_();
}

// --- Event loop

bool ServiceHost::turn_end(Instant now) {
  if (service_->has_low_priority_work()) service_->run_low_priority_work();
  service_->turn_end(now);
  for (const uint64_t id : ended_calls_) calls_.erase(id);
  ended_calls_.clear();
  check_coordination();
  return service_->has_work() || service_->has_low_priority_work();
}

void ServiceHost::check_coordination() {
  if (++turns_since_check_ < kTurnsPerCoordinationCheck || service_->has_work()) return;
  turns_since_check_ = 0;
  if (const std::optional<std::string> disagreement = service_->find_disagreement()) {
    check_.report_violation(fmt::format("server {}: {}", SimNetwork::id_of(node_), *disagreement));
  }
}

Instant ServiceHost::next_deadline() const {
  return service_->next_deadline();
}

// --- Replica callbacks

void ServiceHost::on_write_applied(node::RequestId ticket, const keyspace::Reply& reply) {
  if (ticket < last_forced_request_) service_->on_write_applied(ticket, reply);
}
void ServiceHost::on_write_refused(node::RequestId ticket, node::RequestRefusal refusal) {
  ++failed_write_count_;
  if (ticket < last_forced_request_) service_->on_write_refused(ticket, refusal);
}
void ServiceHost::on_write_unknown(node::RequestId ticket) {
  ++failed_write_count_;
  if (ticket < last_forced_request_) service_->on_write_unknown(ticket);
}
void ServiceHost::on_read_ready(node::RequestId ticket) {
  service_->on_read_ready(ticket);
}
void ServiceHost::on_read_refused(node::RequestId ticket, node::RequestRefusal refusal) {
  service_->on_read_refused(ticket, refusal);
}
void ServiceHost::on_keep_alive_done(node::RequestId ticket, std::span<const int64_t> ttl_ms) {
  service_->on_keep_alive_done(ticket, ttl_ms);
}
void ServiceHost::on_keep_alive_refused(node::RequestId ticket, node::RequestRefusal refusal) {
  service_->on_keep_alive_refused(ticket, refusal);
}
void ServiceHost::on_change_done(node::RequestId ticket) {
  service_->on_change_done(ticket);
}
void ServiceHost::on_change_refused(node::RequestId ticket, node::ChangeRefusal refusal) {
  service_->on_change_refused(ticket, refusal);
}
void ServiceHost::on_change_unknown(node::RequestId ticket) {
  service_->on_change_unknown(ticket);
}
void ServiceHost::on_applied(const keyspace::Effects& effects) {
  keyspace::Keyspace& keyspace = replica_.keyspace();
  check_.note_applied(SimNetwork::id_of(node_).value(), world_.now(), replica_.raft().entry(keyspace.applied()),
                      keyspace);
  service_->on_applied(effects);
}
void ServiceHost::before_state_replaced() {
  service_->before_state_replaced();
}
void ServiceHost::on_state_loaded() {
  check_.note_state(SimNetwork::id_of(node_).value(), replica_.keyspace());
  service_->on_state_loaded();
  api::Alarms reloaded;
  reloaded.refresh(replica_.keyspace());
  const api::Alarms& known = service_->alarms();
  if (known.active() != reloaded.active() || known.quota_bytes() != reloaded.quota_bytes()) {
    check_.report_violation(
        fmt::format("server {} still uses the quota or alarms of its previous state", SimNetwork::id_of(node_)));
  }
}
void ServiceHost::on_role_changed(const raft::Status& status) {
  service_->on_role_changed(status);
}

}  // namespace conclave::sim
