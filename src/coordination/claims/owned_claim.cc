#include "coordination/claims/owned_claim.h"

#include "coordination/claims/holders.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/recipe.h"

namespace conclave::coordination {

void add_release_request(CommandBuilder& command, const OwnedClaim& claim, bool forced, const std::string& note) {
  const ReleaseRequestRecord record{.token = claim.create.value(), .forced = forced, .note = note};
  command.put_record(release_request_record_key(claim.key), encode(record), claim.lease);
}

std::optional<OwnedClaim> owned_claim_of(const keyspace::View& view, ByteView name, int64_t token) {
  const std::optional<keyspace::KeyValue> owner = token == 0 ? owner_of(view, name) : holder_of(view, name, token);
  if (!owner) return std::nullopt;
  const bool is_on_new_lease = owner->is_moved_claim && owner->lease.is_set() && !is_group_member(view, *owner);
  // Any other leased key is a group's member or a user's data, which no call for locks may delete.
  if (!is_on_original_lease(*owner) && !is_on_new_lease && !is_in_lock_delay(view, *owner)) return std::nullopt;
  return OwnedClaim{.key = std::string(owner->key),
                    .create = owner->create,
                    .lease = owner->lease,
                    .is_session = lock_claim_of(view, *owner).is_session()};
}

std::string encode_release_request(const OwnedClaim& claim, const std::string& note) {
  CommandBuilder command;
  command.if_create_revision(claim.key, claim.create);
  add_release_request(command, claim, false, note);
  return command.build();
}

std::string encode_forced_release(const OwnedClaim& claim, const std::string& reason) {
  CommandBuilder command;
  command.if_create_revision(claim.key, claim.create);
  if (claim.is_session) add_release_request(command, claim, true, reason);
  command.erase_record(claim_record_key(claim.key)).erase(claim.key);
  return command.build();
}

}  // namespace conclave::coordination
