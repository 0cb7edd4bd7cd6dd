#include "client/names.h"

#include "conclave/reasons.h"
#include "conclave/session.h"

namespace conclave::client {

std::string_view to_string(ErrorKind kind) {
  switch (kind) {
    case ErrorKind::kRejected:
      return "rejected";
    case ErrorKind::kNotApplied:
      return "not applied";
    case ErrorKind::kOutcomeUnknown:
      return "outcome unknown";
    case ErrorKind::kLost:
      return "lost";
    case ErrorKind::kCancelled:
      return "cancelled";
  }
  return "?";
}

std::string_view to_string(HeldEnd end) {
  switch (end) {
    case HeldEnd::kReleased:
      return "released";
    case HeldEnd::kAlreadyLost:
      return "already lost";
    case HeldEnd::kUnknown:
      return "unknown";
  }
  return "?";
}

std::string_view to_string(State state) {
  switch (state) {
    case State::kOpening:
      return "opening";
    case State::kSafe:
      return "safe";
    case State::kJeopardy:
      return "jeopardy";
    case State::kExpired:
      return "expired";
    case State::kClosed:
      return "closed";
  }
  return "?";
}

Error error_of(const OperationEnded& ended) {
  Error error{ErrorKind::kOutcomeUnknown, ended.reason, ended.message};
  switch (ended.outcome) {
    case Outcome::kRejected:
      // WOULD_BLOCK maps to kNotApplied, because a retry may succeed.
      error.kind = ended.reason == reason::kWouldBlock                                       ? ErrorKind::kNotApplied
                   : ended.reason == reason::kNotOwner || ended.reason == reason::kNotMember ? ErrorKind::kLost
                                                                                             : ErrorKind::kRejected;
      break;
    case Outcome::kNotApplied:
      error.kind = ErrorKind::kNotApplied;
      break;
    case Outcome::kLost:
      error.kind = ErrorKind::kLost;
      break;
    case Outcome::kCancelled:
      error.kind = ErrorKind::kCancelled;
      break;
    case Outcome::kDone:
    case Outcome::kUnknown:
      break;
  }
  if (error.reason.empty())
    error.reason = error.kind == ErrorKind::kCancelled ? reason::kCancelled : reason::kUnknownOutcome;
  if (error.message.empty()) {
    error.message = error.reason == reason::kTimedOut && error.kind == ErrorKind::kNotApplied
                        ? "the claim was not granted in time and has been withdrawn"
                        : error.reason;
  }
  return error;
}

}  // namespace conclave::client
