#include "client/session/io.h"

#include <csignal>
#include <utility>

#include "base/assert.h"
#include "client/session/watch_stream.h"
#include "conclave/reasons.h"
#include "env/posix/random.h"

namespace conclave::client {

Io::Io(std::vector<net::Endpoint> endpoints, Duration request_timeout, uint64_t seed)
    : request_timeout_(request_timeout),
      unary_caller_(loop_, std::move(endpoints)),
      sessions_(loop_, unary_caller_, seed),
      // The alarm's callback is empty: it only has to wake the loop, because turn_end() handles all deadlines.
      alarm_(loop_, [] {}) {
  loop_.add_turn_end_callback([this](Instant now) { turn_end(now); });
  loop_.set_deadline([this] { return sessions_.next_deadline(); });
}

Io::~Io() = default;

std::shared_ptr<Io> Io::start(std::vector<net::Endpoint> endpoints, Duration request_timeout) {
  env::PosixRandom random;
  // Block all signals in the new threads, so that they go to the application's threads.
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, &before);
  std::shared_ptr<Io> io(new Io(std::move(endpoints), request_timeout, random.next()));
  io->thread_ = std::thread([io]() noexcept {
    io->loop_.run();
    io->callbacks_.finish();
  });
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  io->thread_id_ = io->thread_.get_id();
  return io;
}

void Io::turn_end(Instant now) {
  sessions_.tick(now);
  const Instant next = sessions_.next_deadline();
  // A deadline that has already passed needs no alarm.
  if (next > now) alarm_.set(next);
}

void Io::post(std::move_only_function<void(Io&)> work) {
  const std::lock_guard lock(mutex_);
  if (is_closed_) return;
  loop_.post([this, work = std::move(work)]() mutable { work(*this); });
}

void Io::call_back(CallbackThread::Callback callback) {
  callbacks_.post([stops = stops_, callback = std::move(callback)]() mutable {
    stops->wait_until_fired();
    callback();
  });
}

void Io::call_back(std::shared_ptr<SessionView> session, CallbackThread::Callback callback) {
  // The callback stops counting when it has been destroyed, also if it threw or never ran.
  struct Counted {
    explicit Counted(std::shared_ptr<SessionView> of) : view(std::move(of)) { ++view->waiting_callbacks; }
    Counted(const Counted&) = delete;
    Counted& operator=(const Counted&) = delete;
    ~Counted() {
      callback = nullptr;
      const std::lock_guard lock(view->mutex);
      if (--view->waiting_callbacks == 0) view->changed.notify_all();
    }
    std::shared_ptr<SessionView> view;
    CallbackThread::Callback callback;
  };
  auto counted = std::make_unique<Counted>(std::move(session));
  counted->callback = std::move(callback);
  call_back([counted = std::move(counted)] { counted->callback(); });
}

Error Io::client_thread_error() {
  return {ErrorKind::kRejected, reason::kOnClientThread, "a blocking function was called on the client's own thread"};
}

void Io::close() {
  {
    const std::lock_guard lock(mutex_);
    if (std::exchange(is_closed_, true)) return;
    loop_.post([this] {
      for (const auto& watch : std::exchange(watches_, {})) watch->shut_down();
      sessions_.shut_down();
      unary_caller_.shut_down();
      loop_.stop();
    });
  }
  if (is_loop_thread()) return thread_.detach();
  thread_.join();
  if (is_own_thread()) return;
  callbacks_.join();
  stops_->wait_until_idle();
}

}  // namespace conclave::client
