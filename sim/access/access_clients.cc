#include "sim/access/access_clients.h"

#include <utility>

#include "conclave/v1/session.pb.h"
#include "etcd/rpc.pb.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using Answer = AccessCalls::Answer;

constexpr const char* kSessionSecret = "the secret of every session";
constexpr uint64_t kOperationsPerSession = 8;
constexpr size_t kPendingChangesMax = 4;
// The number of random requests tried in order to find one that the old and the new rules judge differently.
constexpr int kProbeAttempts = 32;

void fill_session_identity(v1::SessionIdentity& identity, int64_t session, uint64_t sequence) {
  identity.set_session(session);
  identity.set_secret(kSessionSecret);
  identity.set_incarnation(1);
  identity.set_sequence(sequence);
}

}  // namespace

AccessClients::AccessClients(World& world, NodeCluster& cluster, RunResult& result)
    : cluster_(cluster),
      calls_(world, cluster, result),
      access_check_(calls_.access_check()),
      random_(calls_.generator("access.clients")),
      requests_(access_check_, calls_.generator("access.requests")),
      operator_(access_check_, calls_.generator("access.operator")),
      redirects_(calls_, cluster) {}

void AccessClients::start() {
  if (cluster_.has_own_clients()) access_check_.expect_other_writers();
  access_check_.on_rules_changed([this] { calls_.after({}, [this] { probe_lagging_servers(); }); });
  schedule_repeatedly(milliseconds(55), &AccessClients::run_operator_action);
  // A new leader starts the leases' timers again, which a run without faults does not allow for.
  if (!cluster_.check().is_fault_free()) schedule_repeatedly(seconds(10), &AccessClients::transfer);
  schedule_repeatedly(milliseconds(100), &AccessClients::renew_token);
  schedule_repeatedly(milliseconds(7), &AccessClients::send_key_request);
  schedule_repeatedly(milliseconds(150), &AccessClients::grant_lease);
  schedule_repeatedly(milliseconds(100), &AccessClients::watch);
  schedule_repeatedly(milliseconds(300), &AccessClients::open_session);
  // The other workloads' checks expect to know every queue.
  if (!cluster_.has_own_clients()) schedule_repeatedly(milliseconds(300), &AccessClients::redirect);
}

void AccessClients::schedule_repeatedly(Duration mean, void (AccessClients::*act)()) {
  calls_.after(random_.exponential(mean), [this, mean, act] {
    if (is_load_stopped_) return;
    (this->*act)();
    schedule_repeatedly(mean, act);
  });
}

// --- Credentials.

Caller AccessClients::draw_caller(const std::string& user) {
  const std::vector<Caller>& tokens = tokens_by_user_[user];
  const uint64_t percent = random_.below(100);
  if (percent < 2) return {};
  if (percent < 5) {
    return {.credentials = {
                .certificate = random_.coin() ? user : "root", .is_member = percent == 2, .is_forwarded = percent > 2}};
  }
  if (percent < 8) return {.credentials = {.certificate = "root"}};
  if (percent < 40 || tokens.empty()) return {.credentials = {.certificate = user}};
  Caller caller = percent < 45 ? tokens[random_.below(tokens.size())] : tokens.back();
  if (percent >= 98) {
    // Corrupt the token, but not its last characters, because an encoding may leave some of their bits unused.
    char& character = caller.credentials.token[random_.below(caller.credentials.token.size() - 3)];
    character = character == '0' ? '1' : '0';
    caller.token_user.clear();
  }
  caller.credentials.uses_bearer_header = random_.chance(1, 4);
  // A token, valid or not, takes precedence over a certificate.
  if (random_.chance(1, 4)) caller.credentials.certificate = "root";
  caller.credentials.is_forwarded = percent % 2 == 0;
  return caller;
}

void AccessClients::renew_token() {
  const std::string name = draw_user(random_);
  const AccessRules::User* user = access_check_.rules().find(name);
  const std::vector<Caller>& tokens = tokens_by_user_[name];
  if (user == nullptr || (!tokens.empty() && tokens.back().token_generation == user->generation)) return;
  // Sometimes reuse the last password. It may be outdated while a server still remembers a login that used it.
  std::string& password = last_passwords_[name];
  if (password.empty() || random_.chance(2, 3)) password = user->password;
  log_in(calls_.pick_server(), name, password);
}

void AccessClients::log_in(size_t node, const std::string& name, const std::string& password) {
  etcdserverpb::AuthenticateRequest message;
  message.set_name(name);
  message.set_password(password);
  AccessRequest request{.path = "/etcdserverpb.Auth/Authenticate",
                        .message = message.SerializeAsString(),
                        .required_permissions = {.allows_anonymous = true}};
  calls_.call(node, std::move(request), [this, name, password](const Answer& answer) {
    etcdserverpb::AuthenticateResponse response;
    if (answer.outcome != AccessOutcome::kAllowed || !response.ParseFromString(answer.message)) return;
    if (const auto generation = access_check_.note_login(*answer.call, name, password)) {
      tokens_by_user_[name].push_back(
          {.credentials = {.token = response.token()}, .token_user = name, .token_generation = *generation});
    }
  });
}

// --- The rules, keys and leases.

void AccessClients::run_operator_action() {
  if (pending_rule_change_count_ >= kPendingChangesMax) return;
  AccessRequest request = operator_.draw();
  if (random_.coin())
    request.caller = random_.chance(1, 4) ? draw_caller() : Caller{.credentials = {.certificate = "root"}};
  ++pending_rule_change_count_;
  calls_.call(std::move(request), [this](const Answer&) { --pending_rule_change_count_; });
}

void AccessClients::send_key_request() {
  AccessRequest request = requests_.draw(draw_caller());
  const size_t node = calls_.pick_server();
  if (!request.required_permissions.leases_written.empty() && random_.chance(1, 4)) {
    calls_.call(node, requests_.put_on_lease({.credentials = {.is_local = true}},
                                             request.required_permissions.leases_written.front()));
  }
  calls_.call(node, std::move(request));
}

void AccessClients::grant_lease() {
  const int64_t lease = cluster_.next_lease().value();
  calls_.call(AccessRequests::grant(draw_caller(), lease), [this, lease](const Answer& answer) {
    if (answer.outcome == AccessOutcome::kAllowed) requests_.add_lease(lease);
  });
}

void AccessClients::watch() {
  calls_.watch(calls_.pick_server(), requests_.watch(draw_caller()), seconds(3));
}

void AccessClients::probe_lagging_servers() {
  for (size_t node = 0; node < calls_.size(); ++node) {
    if (!calls_.is_up(node)) continue;
    const AccessRules& old = access_check_.rules_at(calls_.applied(node));
    if (&old == &access_check_.rules()) continue;
    for (int drawn = 0; drawn < kProbeAttempts; ++drawn) {
      const Caller caller = draw_caller();
      const bool watches = random_.chance(1, 8);
      AccessRequest request = watches ? requests_.watch(caller) : requests_.draw(caller);
      if (old.allows(caller, request.required_permissions) ==
          access_check_.rules().allows(caller, request.required_permissions))
        continue;
      calls_.count("calls aimed at a server with outdated rules");
      if (watches) {
        calls_.watch(node, std::move(request), seconds(3));
      } else {
        calls_.call(node, std::move(request));
      }
      break;
    }
  }
}

// --- Sessions. Each takes and releases a few locks, and is then left to expire.

void AccessClients::open_session() {
  const Session session{.id = cluster_.next_lease().value(), .user = draw_user(random_)};
  v1::OpenSession message;
  message.set_session(session.id);
  message.set_secret(kSessionSecret);
  message.set_ttl_ms(3000);
  AccessRequest request{.path = "/conclave.v1.Sessions/Open",
                        .message = message.SerializeAsString(),
                        .caller = draw_caller(session.user)};
  calls_.call(std::move(request), [this, session](const Answer& answer) {
    if (answer.outcome == AccessOutcome::kAllowed) acquire(session);
  });
}

void AccessClients::acquire(Session session) {
  if (++session.sequence > kOperationsPerSession) return;
  AccessRequest request{.path = "/conclave.v1.Locks/Acquire",
                        .caller = random_.chance(1, 4) ? draw_caller() : draw_caller(session.user)};
  std::string name;
  for (int attempts = random_.coin() ? 1 : 4; attempts > 0; --attempts) {
    name = draw_folder(random_);
    request.required_permissions = {.reads = {span_of_folder(name)}, .writes = {span_of_folder(name)}};
    if (access_check_.allows(request.caller, request.required_permissions)) break;
  }
  // Use a lock name that is unique to this session, so that the lock is always free.
  name += fmt::format("/lock{}", session.id);
  request.required_permissions = {
      .reads = {span_of_folder(name)}, .writes = {span_of_folder(name)}, .session = session.id};
  v1::AcquireRequest message;
  fill_session_identity(*message.mutable_identity(), session.id, session.sequence);
  message.mutable_acquire()->add_names(name);
  message.mutable_acquire()->set_try_(true);
  request.message = message.SerializeAsString();
  request.entry = AccessCheck::entry_name(
      {.session = SessionId(static_cast<uint64_t>(session.id)), .sequence = session.sequence}, {});
  calls_.call(std::move(request), [this, session, name](const Answer& answer) {
    // Stop here, because the server withdraws a cancelled call and the oracle does not model that.
    if (answer.outcome == AccessOutcome::kUnknown) return;
    v1::LocksHeld held;
    const int64_t token = held.ParseFromString(answer.message) && held.claims_size() == 1 ? held.claims(0).token() : 0;
    calls_.after(random_.exponential(milliseconds(200)), [this, session, name, token] {
      if (token == 0) {
        acquire(session);
      } else {
        release(session, name, token);
      }
    });
  });
}

void AccessClients::release(Session session, const std::string& name, int64_t token) {
  v1::ReleaseRequest message;
  fill_session_identity(*message.mutable_identity(), session.id, ++session.sequence);
  message.mutable_release()->set_name(name);
  message.mutable_release()->set_token(token);
  AccessRequest request{.path = "/conclave.v1.Locks/Release",
                        .message = message.SerializeAsString(),
                        .caller = random_.coin() ? draw_caller(session.user) : draw_caller(),
                        .required_permissions = {.allows_anonymous = true}};
  RequiredPermissions to_write;
  to_write.writes.push_back(span_of_folder(name));
  const bool has_right = access_check_.allows(request.caller, to_write);
  calls_.call(std::move(request), [this, session, has_right](const Answer& answer) {
    if (answer.outcome != AccessOutcome::kAllowed) return;
    if (!has_right) calls_.count("locks released without a right to them");
    acquire(session);
  });
}

// --- Liveness phase

void AccessClients::begin_liveness_phase() {
  is_load_stopped_ = true;
  for (size_t node = 0; node < calls_.size(); ++node) {
    servers_awaiting_liveness_.insert(node);
    check_server_liveness(node);
  }
}

void AccessClients::check_server_liveness(size_t node) {
  const std::vector<Caller>& tokens = tokens_by_user_["root"];
  const Caller caller = tokens.empty() ? Caller() : tokens.back();
  calls_.call(node, requests_.put_on_lease(caller, 0), [this, node](const Answer& answer) {
    if (answer.outcome == AccessOutcome::kAllowed || !cluster_.is_voter(node)) {
      servers_awaiting_liveness_.erase(node);
      return;
    }
    const AccessRules::User* root = access_check_.rules().find("root");
    if (answer.outcome == AccessOutcome::kRefused && root != nullptr) log_in(node, "root", root->password);
    calls_.after(milliseconds(200), [this, node] { check_server_liveness(node); });
  });
}

std::string AccessClients::describe_pending_work() const {
  if (servers_awaiting_liveness_.empty()) return {};
  return fmt::format("root cannot log in and write through server {}",
                     SimNetwork::id_of(*servers_awaiting_liveness_.begin()));
}

}  // namespace conclave::sim
