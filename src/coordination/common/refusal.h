// The errors of conclave.v1. An error travels through the server as a keyspace::ErrorId, and refusal_of() is the only
// place that translates it into the reason and message that a native client receives.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/reasons.h"
#include "keyspace/common/errors.h"

// Its header, conclave/v1/session.pb.h, includes the messages of all primitives.
namespace conclave::v1 {
class Error;
}

namespace conclave::keyspace {
struct Reply;
}

namespace conclave::coordination {

struct Refusal {
  keyspace::GrpcCode code = keyspace::GrpcCode::kOk;
  std::string_view reason;  // a stable word for programs, such as "NO_QUORUM"
  std::string_view message;
};

// A refusal whose message names a key.
struct DetailedRefusal {
  std::string_view reason;
  std::string message;
  keyspace::GrpcCode code = keyspace::GrpcCode::kFailedPrecondition;

  [[nodiscard]] Refusal view() const { return {code, reason, message}; }
};

inline constexpr Refusal kUnknownOutcome{
    keyspace::GrpcCode::kUnavailable, reason::kUnknownOutcome,
    "the request may or may not have taken effect: retry it, in a session with the same sequence number"};

// The request must have had no effect. Use kUnknownOutcome for a write that timed out.
[[nodiscard]] Refusal refusal_of(keyspace::ErrorId error);
// Names the owner, the key and the cure if the command failed for a conflict of names (keyspace/commands/name_owner.h).
[[nodiscard]] std::optional<DetailedRefusal> name_conflict_of(const keyspace::Reply& reply);
// Works like refusal_of(), but always gives a reason on which clients retry. Use it where giving up would be unsafe, as
// for a release or for an operation whose earlier attempt may still be applied.
[[nodiscard]] Refusal retryable_refusal_of(keyspace::ErrorId error);

[[nodiscard]] inline Refusal invalid_request(std::string_view message) {
  return {keyspace::GrpcCode::kInvalidArgument, reason::kInvalidRequest, message};
}

[[nodiscard]] v1::Error native_error(keyspace::GrpcCode code, std::string_view reason, std::string_view message);
[[nodiscard]] v1::Error native_error(const Refusal& refusal);
[[nodiscard]] v1::Error native_error(const DetailedRefusal& refusal);
[[nodiscard]] v1::Error native_error(keyspace::ErrorId error);

}  // namespace conclave::coordination
