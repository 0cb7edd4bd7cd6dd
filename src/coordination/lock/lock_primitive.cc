#include "coordination/lock/lock_primitive.h"

#include <memory>

#include <fmt/format.h>

#include "base/mark.h"
#include "coordination/lock/lock_operations.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::coordination {

LockPrimitive::LockPrimitive(const SessionParts& parts, SessionClaims& claims)
    : options_(parts.options), claims_(claims) {
  claims_.set_operations(parts.operations);
  parts.operations.add(v1::SessionRequest::kAcquire, std::make_unique<AcquireOperation>(parts.backend, claims));
  parts.operations.add(v1::SessionRequest::kRelease, std::make_unique<ReleaseOperation>(parts.backend, claims));
}

void LockPrimitive::on_applied(Instant /*now*/, const keyspace::Applied& applied) {
  if (applied.events.size() > options_.events_per_entry_max) {
    REACHED(sessions_recheck);
    claims_.on_too_many_events();
  } else if (!applied.events.empty() && claims_.needs_events()) {
    for (const keyspace::Version* const event : applied.events) claims_.on_event(*event);
    claims_.finish_entry();
  }
  for (const keyspace::RecordChange& change : applied.effects.records) {
    if (change.key.starts_with(kReleaseRequestRecordPrefix) && !change.deleted)
      claims_.on_release_request_record(change.key);
    if (change.deleted && change.key.starts_with(kClaimRecordPrefix)) claims_.on_claim_record_erased(change.key);
  }
}

void LockPrimitive::describe(StreamId stream, SessionId session, const v1::AttachSession& /*request*/,
                             v1::SessionAttached& out) {
  claims_.describe(session, out);
  // Report forced releases first. Otherwise the client would see a claim missing from the list without the reason.
  claims_.send_forced_releases(stream, session);
}

void LockPrimitive::add_metrics(const keyspace::Store& /*store*/, Instant /*now*/, std::string& out) const {
  out += fmt::format("# HELP {0} {1}\n# TYPE {0} gauge\n{0} {2}\n", "conclave_claims_waiting",
                     "Waiting claims and candidacies of the sessions attached to this server.", claims_.waiting());
}

}  // namespace conclave::coordination
