// Implements Client, including the elect() loop.
#include "conclave/client.h"

#include <algorithm>
#include <condition_variable>
#include <utility>

#include <fmt/format.h>

#include "base/bytes.h"
#include "client/core/limits.h"
#include "client/core/refusals.h"
#include "client/session/io.h"
#include "client/session/session_handle.h"
#include "client/session/unary.h"
#include "client/session_description.h"
#include "client/transport/password_file.h"
#include "conclave/v1/election.pb.h"
#include "conclave/v1/lock.pb.h"
#include "conclave/v1/methods.h"
#include "env/posix/clock.h"
#include "env/posix/random.h"
#include "net/endpoint.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

constexpr size_t kSecretBytes = 32;
// The backoff of elect() after a failed campaign.
constexpr std::chrono::milliseconds kElectBackoffMin = 100ms;
constexpr std::chrono::milliseconds kElectBackoffMax = 5s;

std::string random_secret(env::Random& random) {
  std::string secret(kSecretBytes, '\0');
  for (size_t at = 0; at < secret.size(); at += sizeof(uint64_t)) store_le(&secret[at], random.next());
  return secret;
}

// Sleeps for `length`. Returns false if a stop is requested first.
bool sleep_unless_stopped(const std::stop_token& stop, std::chrono::milliseconds length) {
  std::mutex mutex;
  std::condition_variable_any over;
  std::unique_lock lock(mutex);
  (void)over.wait_for(lock, stop, length, [] { return false; });
  return !stop.stop_requested();
}

// Wraps a session's callback, which the session's manager calls on the client's thread.
template <class... Arguments>
std::function<void(Arguments...)> on_callback_thread(const SessionHandle& handle,
                                                     std::function<void(Arguments...)> callback) {
  if (!callback) return nullptr;
  // The client outlives its manager's callbacks.
  return [io = handle.io.get(), view = handle.view,
          shared = std::make_shared<std::function<void(Arguments...)>>(std::move(callback))](Arguments... arguments) {
    const bool has_ended = view->state == State::kExpired || view->state == State::kClosed;
    if (view->waiting_callbacks >= kWaitingCallbacksMax && !has_ended) return;
    io->call_back(view, [shared, ... copies = arguments] { (*shared)(copies...); });
  };
}

}  // namespace

BootClock::time_point BootClock::now() noexcept {
  static env::PosixClock clock;
  return time_point(clock.now().time_since_epoch());
}

ClientOptions ClientOptions::from_environment() {
  const std::string name = net::variable_value("CONCLAVE_USER");
  const std::string secret = net::variable_value("CONCLAVE_PASSWORD");
  const std::string file = net::variable_value("CONCLAVE_PASSWORD_FILE");
  if (name.empty() && (!secret.empty() || !file.empty())) warn_of_password_without_user();
  return {.endpoints = net::default_endpoints(),
          .ca = net::variable_value("CONCLAVE_CACERT"),
          .certificate = net::variable_value("CONCLAVE_CERT"),
          .key = net::variable_value("CONCLAVE_KEY"),
          .user = name,
          .password = name.empty() ? "" : secret,
          .trim_password = true,
          .password_file = name.empty() || !secret.empty() ? "" : file};
}

std::expected<Client, Error> Client::open(const ClientOptions& options) {
  auto endpoints = net::load_endpoints(options.endpoints,
                                       {.certificate = options.certificate, .key = options.key, .ca = options.ca});
  if (!endpoints)
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidOptions, endpoints.error().message});
  if (const auto pinned = net::pin_cluster(*endpoints, options.cluster_id); !pinned) {
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidOptions, pinned.error().message});
  }
  if (options.request_timeout <= 0ms) {
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidOptions, "request_timeout must be positive"});
  }
  if (options.user.empty() != (options.password.empty() && options.password_file.empty())) {
    return std::unexpected(
        Error{ErrorKind::kRejected, reason::kInvalidOptions, "user and password must be given together"});
  }
  const auto learns = options.learn_addresses ? *options.learn_addresses : net::default_learn_addresses();
  if (!learns) return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidOptions, learns.error().message});
  if (!options.user.empty()) {
    net::Credentials given{options.user, options.password};
    if (given.password.empty()) {
      const auto read = read_password(options.password_file);
      if (!read) return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidOptions, read.error().message});
      given.password = *read;
      given.password_file = path_to_follow(options.password_file);
    }
    const auto credentials =
        std::make_shared<const net::Credentials>(options.trim_password ? net::trim_password(given) : given);
    for (net::Endpoint& endpoint : *endpoints) endpoint.credentials = credentials;
  }
  const std::shared_ptr<Io> io = Io::start(std::move(*endpoints), clamp_timeout(options.request_timeout));
  if (*learns) io->post([](Io& on) { on.calls().follow_cluster(); });
  Client client(io);
  client.task_headers_ = options.task_headers;
  return client;
}

Client::Client(std::shared_ptr<Io> io) : io_(std::move(io)) {}

Client::Client(Client&& other) noexcept = default;

Client::~Client() {
  if (io_) io_->close();
}

std::expected<Session, Error> Client::open_session(SessionOptions options) {
  return open_session(io_, std::move(options));
}

std::expected<Session, Error> Client::open_session(const std::shared_ptr<Io>& io, SessionOptions options) {
  if (options.ttl < limits::kTtlMin || options.ttl > limits::kTtlMax || options.jeopardy_max < 0ms) {
    return std::unexpected(
        Error{ErrorKind::kRejected, reason::kInvalidTtl, "the TTL must be between one second and 30 days"});
  }
  if (!is_utf8(options.description)) {
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidRequest, "the description must be valid UTF-8"});
  }
  env::PosixRandom random;
  SessionCoreOptions core{.id = static_cast<int64_t>(random.next() >> 1 | 1),
                          .secret = random_secret(random),
                          .ttl = options.ttl,
                          .description = options.description.empty() ? describe_own_session({}) : options.description,
                          .jeopardy_max = clamp_timeout(options.jeopardy_max),
                          .request_timeout = io->request_timeout()};
  const auto handle =
      std::make_shared<SessionHandle>(SessionHandle{.io = io, .id = core.id, .view = std::make_shared<SessionView>()});
  options.on_state = on_callback_thread(*handle, std::move(options.on_state));
  options.on_release_wanted = on_callback_thread(*handle, std::move(options.on_release_wanted));
  auto opened = io->post_and_wait<void>([core = std::move(core), options = std::move(options), view = handle->view](
                                            Io& on, Promise<void> promise) mutable {
    on.sessions().open(std::move(core), options, std::move(view), on.request_timeout(),
                       [promise = std::move(promise)](std::expected<void, Error> became) mutable {
                         promise.set_value(std::move(became));
                       });
  });
  if (opened) return Session(handle);
  wait_for_callbacks(*handle);
  return std::unexpected(std::move(opened).error());
}

Kv Client::kv() {
  return Kv(io_);
}

std::expected<void, Error> Client::elect(const std::string& name, const std::string& value, const ElectOptions& options,
                                         const std::function<Next(Term& term)>& body) {
  const auto stopped = [] {
    return std::unexpected(Error{ErrorKind::kCancelled, reason::kCancelled, "the caller stopped the election loop"});
  };
  std::optional<Session> session;
  std::chrono::milliseconds length = kElectBackoffMin;
  while (!options.stop.stop_requested()) {
    std::optional<Error> failure;
    if (!session) {
      auto opened = open_session(options.session);
      if (opened) {
        session.emplace(std::move(*opened));
      } else {
        failure = std::move(opened).error();
      }
    }
    if (session) {
      auto term = session->campaign(
          name, value,
          {.priority = options.priority, .cancel = options.stop, .stop_in_jeopardy = options.stop_in_jeopardy});
      if (term) {
        length = kElectBackoffMin;
        const Next next = body(*term);
        (void)term->resign();
        if (next == Next::kEnd) return {};
        continue;
      }
      failure = std::move(term).error();
      if (failure->kind == ErrorKind::kLost || failure->kind == ErrorKind::kOutcomeUnknown) session.reset();
    }
    if (is_permanent(*failure)) {
      return std::unexpected(std::move(*failure));
    }
    if (failure->kind == ErrorKind::kCancelled) break;
    if (options.on_error) options.on_error(*failure);
    if (!sleep_unless_stopped(options.stop, length)) break;
    length = std::min(2 * length, kElectBackoffMax);
  }
  return stopped();
}

std::expected<Leader, Error> Client::leader(const std::string& name) {
  v1::GetLeader request;
  request.set_name(name);
  auto leadership = call_unary(*io_, rpc::elections::kLeader, request, UnaryCaller::RetryPolicy::kIdempotent);
  if (!leadership) return std::unexpected(std::move(leadership).error());
  return Leader{.name = name,
                .token = leadership->token(),
                .value = leadership->value(),
                .lease = leadership->lease(),
                .revision = leadership->mod_revision()};
}

std::expected<bool, Error> Client::owns(const std::string& name, int64_t token) {
  v1::ValidateLock request;
  request.set_name(name);
  request.set_token(token);
  const auto validity = call_unary(*io_, rpc::locks::kValidate, request, UnaryCaller::RetryPolicy::kIdempotent);
  if (!validity) return std::unexpected(validity.error());
  return validity->valid();
}

}  // namespace conclave::client
