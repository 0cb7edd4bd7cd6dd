// Implements Term and Observation.
#include "conclave/election.h"

#include <utility>

#include "client/names.h"
#include "client/session/io.h"
#include "conclave/reasons.h"

namespace conclave::client {
namespace {

std::expected<void, Error> result_of(const OperationEnded& ended) {
  if (ended.outcome == Outcome::kDone) return {};
  return std::unexpected(error_of(ended));
}

}  // namespace

std::expected<void, Error> Term::proclaim(std::string value) {
  const std::shared_ptr<HeldState> held = state_;
  return held->io().post_and_wait<void>([held, value = std::move(value)](Io& io, Promise<void> promise) mutable {
    const HeldClaim& claim = held->claims().front();
    io.sessions().submit(
        held->session(),
        [&](SessionCore& core, Instant now) { return core.proclaim(now, claim.name, claim.token, std::move(value)); },
        [promise = std::move(promise)](OperationEnded&& ended) mutable { promise.set_value(result_of(ended)); });
  });
}

std::expected<void, Error> Term::transfer(int64_t to) {
  const std::shared_ptr<HeldState> held = state_;
  held->set_transfer_pending(true);
  auto transferred = held->io().post_and_wait<void>([held, to](Io& io, Promise<void> promise) {
    const HeldClaim& claim = held->claims().front();
    io.sessions().submit(
        held->session(),
        [&](SessionCore& core, Instant now) { return core.transfer(now, claim.name, claim.token, to); },
        [held, promise = std::move(promise)](OperationEnded&& ended) mutable {
          if (ended.outcome == Outcome::kDone) {
            held->lose(HeldState::EndCause::kResigned, reason::kTransferred, "it was transferred");
          } else if (ended.outcome == Outcome::kUnknown) {
            held->lose(HeldState::EndCause::kLost, reason::kUnknownOutcome, "its transfer may have taken effect");
          }
          promise.set_value(result_of(ended));
        });
  });
  // The term continues if the transfer was definitely not applied.
  const auto is_refusal = [](const Error& error) {
    return error.kind == ErrorKind::kRejected || error.kind == ErrorKind::kNotApplied;
  };
  if (!transferred && is_refusal(transferred.error())) held->set_transfer_pending(false);
  return transferred;
}

Observation::Observation(std::shared_ptr<State> state) : state_(std::move(state)) {}

Observation::Observation(Observation&& other) noexcept = default;

Observation::~Observation() {
  if (!state_) return;
  state_->end();
  state_->io().post(
      [session = state_->session(), name = state_->name()](Io& io) { io.sessions().stop_observing(session, name); });
}

}  // namespace conclave::client
