#include "client/session/held_state.h"

#include <utility>

#include "base/assert.h"
#include "client/session/io.h"
#include "conclave/reasons.h"

namespace conclave::client {

HeldState::HeldState(std::shared_ptr<Io> io, int64_t session, std::shared_ptr<SessionView> view,
                     std::vector<HeldClaim> claims, Options options)
    : io_(std::move(io)),
      session_(session),
      view_(std::move(view)),
      claims_(std::move(claims)),
      options_(std::move(options)) {}

HeldState::~HeldState() {
  if (!body_thread_.joinable()) return;
  // The thread started by run() may itself drop the last reference to this object, and a thread cannot join itself.
  if (body_thread_.get_id() == std::this_thread::get_id()) {
    body_thread_.detach();
  } else {
    body_thread_.join();
  }
}

bool HeldState::is_held() const {
  // The order of these reads matters (see session_view.h), and the clock must be read last.
  const State state = view_->state.load(std::memory_order_acquire);
  const BootClock::time_point until = view_->deadline();
  return state == State::kSafe && !has_ended_.load(std::memory_order_acquire) &&
         !transfer_pending_.load(std::memory_order_acquire) && BootClock::now() < until;
}

std::expected<void, Error> HeldState::wait_held(std::chrono::milliseconds at_most) const {
  if (!io_->is_own_thread()) {
    std::unique_lock lock(view_->mutex);
    view_->changed.wait_for(lock, clamp_timeout(at_most), [this] { return is_over() || is_held(); });
  }
  if (is_over()) return std::unexpected(loss_error());
  if (is_held()) return {};
  return std::unexpected(
      Error{ErrorKind::kNotApplied, reason::kInJeopardy, "the session was not renewed in time and may have expired"});
}

Error HeldState::loss_error() const {
  const std::lock_guard lock(mutex_);
  if (was_lost_) return loss_error_;
  return {ErrorKind::kLost, reason::kReleased, "it was released"};
}

void HeldState::run(std::move_only_function<void(std::stop_token)> body) {
  const std::lock_guard lock(mutex_);
  ASSERT(!body_thread_.joinable());
  is_body_running_ = true;
  body_thread_ = std::thread([self = shared_from_this(), body = std::move(body)]() mutable noexcept {
    body(self->stop_source_.get_token());
    bool release = false;
    {
      const std::lock_guard ending(self->mutex_);
      self->is_body_running_ = false;
      release = self->release_after_body_;
    }
    if (release) self->release([](HeldEnd) {});
  });
}

bool HeldState::add_holder() {
  const std::lock_guard lock(mutex_);
  if (was_lost_ || is_ending_) return false;
  ++holder_count_;
  return true;
}

HeldEnd HeldState::outcome_after_loss() const {
  switch (end_cause_) {
    case EndCause::kLost:
      return HeldEnd::kAlreadyLost;
    case EndCause::kClosed:
      return view_->close_confirmed ? HeldEnd::kReleased : HeldEnd::kUnknown;
    case EndCause::kResigned:
      return HeldEnd::kReleased;
  }
  return HeldEnd::kUnknown;
}

HeldEnd HeldState::end() {
  const bool may_wait = !io_->is_own_thread();
  {
    std::unique_lock lock(mutex_);
    if (holder_count_ > 1) {
      --holder_count_;
      return was_lost_ ? outcome_after_loss() : HeldEnd::kReleased;
    }
    if (is_ending_) {
      if (may_wait) result_ready_.wait(lock, [this] { return end_result_.has_value(); });
      return end_result_.value_or(HeldEnd::kUnknown);
    }
    is_ending_ = true;
  }
  has_ended_.store(true, std::memory_order_release);
  stop_source_.request_stop();

  HeldEnd result = HeldEnd::kUnknown;
  if (may_wait) {
    if (body_thread_.joinable() && body_thread_.get_id() != std::this_thread::get_id()) body_thread_.join();
    Promise<HeldEnd> promise;
    auto answer = promise.get_future();
    release([promise = std::move(promise)](HeldEnd became) mutable { promise.set_value(became); });
    result = answer.wait().value_or(HeldEnd::kUnknown);
  } else {
    bool body_releases = false;
    {
      const std::lock_guard lock(mutex_);
      body_releases = release_after_body_ = is_body_running_;
    }
    if (!body_releases) release([](HeldEnd) {});
  }

  const std::lock_guard lock(mutex_);
  end_result_ = was_lost_ ? outcome_after_loss() : result;
  result_ready_.notify_all();
  return *end_result_;
}

void HeldState::release(ReleaseCallback on_released) {
  io_->post([self = shared_from_this(), on_released = std::move(on_released)](Io&) mutable {
    self->release_on_client_thread(std::move(on_released));
  });
}

void HeldState::release_on_client_thread(ReleaseCallback on_released) {
  // Each name is released by its own request. PendingRelease combines their outcomes into one.
  struct PendingRelease {
    size_t left = 0;
    HeldEnd end = HeldEnd::kReleased;
    ReleaseCallback on_released;
    net::TimerId timer = 0;
  };
  const auto releasing = std::make_shared<PendingRelease>();
  releasing->on_released = std::move(on_released);
  SessionManager& sessions = io_->sessions();
  std::vector<HeldClaim> held;
  for (const HeldClaim& claim : claims_) {
    if (sessions.holds(session_, claim)) held.push_back(claim);
  }
  if (held.size() < claims_.size()) releasing->end = HeldEnd::kAlreadyLost;
  if (held.empty()) return std::exchange(releasing->on_released, nullptr)(releasing->end);
  releasing->left = held.size();
  net::Loop& loop = io_->loop();
  releasing->timer = loop.call_at(loop.now() + clamp_timeout(options_.release_timeout), [releasing] {
    if (releasing->on_released) std::exchange(releasing->on_released, nullptr)(HeldEnd::kUnknown);
  });
  for (const HeldClaim& claim : held) {
    sessions.release(session_, options_.kind, claim, [releasing, &loop](OperationEnded&& ended) {
      const bool lost = ended.outcome == Outcome::kLost || (ended.outcome == Outcome::kDone && !ended.was_held);
      if (lost) {
        releasing->end = HeldEnd::kAlreadyLost;
      } else if (ended.outcome != Outcome::kDone && releasing->end == HeldEnd::kReleased) {
        releasing->end = HeldEnd::kUnknown;
      }
      if (--releasing->left > 0) return;
      loop.cancel(releasing->timer);
      if (releasing->on_released) std::exchange(releasing->on_released, nullptr)(releasing->end);
    });
  }
}

void HeldState::lose(EndCause how, std::string reason, std::string message) {
  {
    const std::lock_guard lock(mutex_);
    // If a release is in progress, its outcome takes precedence.
    if (was_lost_ || is_ending_) return;
    was_lost_ = true;
    end_cause_ = how;
    loss_error_ = {ErrorKind::kLost, std::move(reason), std::move(message)};
  }
  has_ended_.store(true, std::memory_order_release);
  {
    const std::lock_guard lock(view_->mutex);
    view_->changed.notify_all();
  }
  io_->request_stop(stop_source_);
}

void HeldState::on_jeopardy() {
  if (options_.stop_in_jeopardy) io_->request_stop(stop_source_);
}

}  // namespace conclave::client
