#include "api/ages.h"

#include "layers/listing.h"

namespace conclave::api {

void Ages::turn_end(Instant now, Revision revision, bool is_current) {
  if (revision != last_recorded_) {
    times_.record_revision(now, revision);
    last_recorded_ = revision;
  }
  if (!is_catching_up_) return;
  caught_up_at_ = revision;
  is_catching_up_ = !is_current;
}

bool Ages::on_claim_deleted(const keyspace::View& view, ByteView name, Revision create, Revision deleted) {
  const std::optional<keyspace::KeyValue> owner = layers::owner_of(view, name);
  if (owner && owner->create < create) return false;
  if (owner && layers::holder_limit_of(view, *owner) == 1) {
    grants_by_name_.insert_or_assign(std::string(name), Grant{.token = owner->create, .granted = deleted});
  } else if (const auto grant = grants_by_name_.find(name); grant != grants_by_name_.end()) {
    grants_by_name_.erase(grant);
  }
  return true;
}

void Ages::forget_ended_grants(const keyspace::View& view) {
  std::erase_if(grants_by_name_, [&view](const auto& entry) {
    const std::optional<keyspace::KeyValue> owner = layers::owner_of(view, entry.first);
    return !owner || owner->create != entry.second.token;
  });
}

Ages::Age Ages::of_revision(Instant now, Revision revision) const {
  return {.duration = times_.age_of(now, revision), .is_at_least = revision <= caught_up_at_};
}

Ages::Age Ages::of_claim(Instant now, ByteView name, Revision token) const {
  const auto grant = grants_by_name_.find(name);
  const bool has_waited = grant != grants_by_name_.end() && grant->second.token == token;
  return of_revision(now, has_waited ? grant->second.granted : token);
}

}  // namespace conclave::api
