// What the sessions of a server ask of their host.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "conclave/v1/session.pb.h"
#include "keyspace/interface.h"

namespace conclave::layers {

using Ticket = uint64_t;
using StreamId = uint64_t;

// Why something was not done, known so.
enum class NotDone : uint8_t {
  kNoQuorum,    // no leader in time
  kOverloaded,  // a queue is full
  kNoSpace,     // of memory's quota or the disk
};

// Why something is not done, for a client.
struct Refusal {
  keyspace::GrpcCode code = keyspace::GrpcCode::kOk;
  std::string_view reason;
  std::string_view message;
};
[[nodiscard]] inline Refusal invalid_request(std::string_view message) {
  return {keyspace::GrpcCode::kInvalidArgument, "INVALID_REQUEST", message};
}

// Each ticket is answered once, by the function of Sessions named for it, possibly before the call returns.
class SessionsWorld {
 public:
  virtual ~SessionsWorld() = default;
  // Of the state as it is. Keys must not be looked at while `is_settled()` is false: the replica is in the middle of a
  // large entry, and tells of it when it is done.
  [[nodiscard]] virtual const keyspace::View& view() const = 0;
  [[nodiscard]] virtual bool is_settled() const = 0;
  // The cluster's: what of the state all its servers understand (node/features.h).
  [[nodiscard]] virtual uint64_t feature_level() const = 0;
  virtual void write(Ticket ticket, const keyspace::CommandHeader& header, ByteView body) = 0;
  // Answered when the state includes all that anybody was told before this was asked.
  virtual void read(Ticket ticket) = 0;
  // Answered with the time of each.
  virtual void keep_alive(Ticket ticket, std::vector<LeaseId> leases) = 0;
  // kSecretHashBytes.
  [[nodiscard]] virtual std::string hash_of(ByteView secret) const = 0;
  // To a stream that is open. Must not call back.
  virtual void send(StreamId stream, v1::SessionResponse&& response) = 0;

  // ---- Access control, by the state as it is. The defaults allow everything. ----
  // Why the stream's caller may not ask this. A client hears of a refusal only if the state `is_proven` to be no older
  // than its request; the host records those.
  [[nodiscard]] virtual std::optional<Refusal> check_access(StreamId, const v1::SessionRequest&, bool /*is_proven*/) {
    return std::nullopt;
  }
  // Like write(), but the entry has no effect, with kAuthOldRevision, if a right was taken away in the meantime.
  virtual void write_checked(StreamId, Ticket ticket, const keyspace::CommandHeader& header, ByteView body) {
    write(ticket, header, body);
  }
  // False once the session's user is deleted.
  [[nodiscard]] virtual bool may_renew(StreamId, SessionId) { return true; }
  // Whether the session may be given items of this pool, or tasks of this queue.
  [[nodiscard]] virtual bool may_work(SessionId, ByteView /*name*/) { return true; }
};

}  // namespace conclave::layers
