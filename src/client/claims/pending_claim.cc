// Implements the wait for a lock, term or membership, with its timeout and cancellation. SessionCore handles the
// timeout of an acquire or a campaign itself.
#include <algorithm>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "client/names.h"
#include "client/session/session_handle.h"
#include "conclave/reasons.h"

namespace conclave::client {
namespace {

// Zero means no limit, and a negative timeout expires almost immediately.
Duration effective_timeout(std::chrono::milliseconds timeout) {
  if (timeout == std::chrono::milliseconds::zero()) return Duration::zero();
  return std::max(clamp_timeout(timeout), std::chrono::milliseconds(1));
}

class PendingClaim : public std::enable_shared_from_this<PendingClaim> {
 public:
  PendingClaim(const SessionHandle& handle, HeldState::Options options, ClaimCallback granted)
      : io_(handle.io),
        session_(handle.id),
        view_(handle.view),
        options_(std::move(options)),
        on_result_(std::move(granted)) {}

  // This and the following functions run on the client's thread. A zero `timeout` starts no timer.
  void begin(Duration timeout, const std::stop_token& cancel, SessionManager::StartOperation start) {
    const auto self = shared_from_this();
    operation_ = io_->sessions().submit(session_, std::move(start),
                                        [self](OperationEnded&& ended) { self->on_ended(std::move(ended)); });
    if (!on_result_) return;  // The operation has already ended.
    if (timeout > Duration::zero()) {
      timer_ = io_->loop().call_at(io_->loop().now() + timeout, [self] {
        self->timer_ = 0;
        self->timed_out_ = true;
        self->io_->sessions().cancel(self->session_, self->operation_);
      });
    }
    if (!cancel.stop_possible()) return;
    on_cancel_.emplace(cancel, [weak = weak_from_this(), io = io_] {
      io->post([weak](Io&) {
        if (const auto waiting = weak.lock()) waiting->io_->sessions().cancel(waiting->session_, waiting->operation_);
      });
    });
  }

  void answer(std::expected<std::shared_ptr<HeldState>, Error> answer) {
    io_->loop().cancel(std::exchange(timer_, 0));
    on_cancel_.reset();
    if (on_result_) std::exchange(on_result_, nullptr)(std::move(answer));
  }

 private:
  void on_ended(OperationEnded&& ended) {
    if (ended.outcome != Outcome::kDone) {
      if (timed_out_ && ended.outcome == Outcome::kCancelled) ended.outcome = Outcome::kNotApplied;
      if (timed_out_) ended.reason = reason::kTimedOut;
      return answer(std::unexpected(error_of(ended)));
    }
    const auto held = std::make_shared<HeldState>(io_, session_, view_, std::move(ended.claims), std::move(options_));
    if (!io_->sessions().hold(held)) {
      held->lose(HeldState::EndCause::kLost, reason::kDeleted, "the claim was lost as it was granted");
      return answer(std::unexpected(held->loss_error()));
    }
    answer(held);
  }

  const std::shared_ptr<Io> io_;
  const int64_t session_;
  const std::shared_ptr<SessionView> view_;
  HeldState::Options options_;
  ClaimCallback on_result_;  // null once it has been called
  OperationId operation_ = 0;
  net::TimerId timer_ = 0;
  bool timed_out_ = false;
  std::optional<std::stop_callback<std::function<void()>>> on_cancel_;
};

}  // namespace

void acquire(const SessionHandle& handle, std::vector<std::string> names, bool try_once, LockOptions options,
             ClaimCallback granted) {
  const bool reentrant = options.reentrant && names.size() == 1;
  const auto waiting = std::make_shared<PendingClaim>(handle,
                                                      HeldState::Options{.kind = HeldState::Kind::kLock,
                                                                         .reentrant = reentrant,
                                                                         .stop_in_jeopardy = options.stop_in_jeopardy,
                                                                         .release_timeout = options.release_timeout,
                                                                         .on_end = std::move(options.on_end)},
                                                      std::move(granted));
  handle.io->post([waiting, session = handle.id, names = std::move(names), try_once, reentrant,
                   options = std::move(options)](Io& io) mutable {
    const auto standing = reentrant ? io.sessions().held(session, names.front()) : nullptr;
    if (standing && standing->options().reentrant && standing->add_holder()) return waiting->answer(standing);
    const std::stop_token cancel = options.cancel;
    waiting->begin(Duration::zero(), cancel, [&](SessionCore& core, Instant now) {
      return core.acquire(now, {.names = std::move(names),
                                .try_once = try_once,
                                // try_lock() does not wait for the lock, so its timeout covers only the request.
                                .timeout = try_once ? io.request_timeout() : effective_timeout(options.timeout),
                                .lock_delay = clamp_timeout(options.lock_delay),
                                .note = std::move(options.note),
                                .while_holding = options.while_holding,
                                .at_once = options.at_once,
                                .answer_timeout = io.request_timeout()});
    });
  });
}

void campaign(const SessionHandle& handle, std::string name, std::string value, CampaignOptions options,
              ClaimCallback granted) {
  const auto waiting = std::make_shared<PendingClaim>(handle,
                                                      HeldState::Options{.kind = HeldState::Kind::kTerm,
                                                                         .stop_in_jeopardy = options.stop_in_jeopardy,
                                                                         .release_timeout = options.release_timeout,
                                                                         .on_end = std::move(options.on_end)},
                                                      std::move(granted));
  handle.io->post(
      [waiting, name = std::move(name), value = std::move(value), options = std::move(options)](Io&) mutable {
        waiting->begin(Duration::zero(), options.cancel, [&](SessionCore& core, Instant now) {
          return core.campaign(now, std::move(name), std::move(value), options.priority,
                               effective_timeout(options.timeout));
        });
      });
}

void join(const SessionHandle& handle, std::string group, std::string member, std::string value, JoinOptions options,
          ClaimCallback granted) {
  const auto waiting = std::make_shared<PendingClaim>(handle,
                                                      HeldState::Options{.kind = HeldState::Kind::kMember,
                                                                         .stop_in_jeopardy = options.stop_in_jeopardy,
                                                                         .release_timeout = options.leave_timeout},
                                                      std::move(granted));
  handle.io->post([waiting, group = std::move(group), member = std::move(member), value = std::move(value),
                   options = std::move(options)](Io&) mutable {
    waiting->begin(effective_timeout(options.timeout), options.cancel, [&](SessionCore& core, Instant now) {
      return core.join(now, group, member, std::move(value), options.if_free);
    });
  });
}

}  // namespace conclave::client
