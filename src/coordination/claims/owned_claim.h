// Builds the commands with which an operator requests or forces the release of a lock. Each command takes effect only
// if the claim still exists.
#pragma once

#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/types.h"
#include "coordination/common/command_builder.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// A copy of a claim that held its lock when it was read.
struct OwnedClaim {
  std::string key;
  Revision create;
  LeaseId lease;
  bool is_session = false;  // false if the claim belongs to a client of etcd's recipe
};
// Returns the holder with this fencing token, or the oldest holder if the token is zero.
[[nodiscard]] std::optional<OwnedClaim> owned_claim_of(const keyspace::View& view, ByteView name, int64_t token = 0);
void add_release_request(CommandBuilder& command, const OwnedClaim& claim, bool forced, const std::string& note);
// Builds a command that asks the holder to release the lock. The claim must belong to a session.
[[nodiscard]] std::string encode_release_request(const OwnedClaim& claim, const std::string& note);
// Builds a command that deletes the claim. A native session also receives the reason.
[[nodiscard]] std::string encode_forced_release(const OwnedClaim& claim, const std::string& reason);

}  // namespace conclave::coordination
