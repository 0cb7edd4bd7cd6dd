// A restore or a recovery retires every session, because the old cluster may have ended it or given its locks to others
// after the state was saved (docs/internals/safety.md, rule 12). A retired session keeps what it holds until it
// expires, since its client may still trust that.
#pragma once

#include <algorithm>
#include <chrono>
#include <string_view>

#include "keyspace/tables/tables.h"

namespace conclave::coordination {

// The mark is a secret hash of zeros, which no secret has. So even a build that does not know the mark refuses the
// session's client.
[[nodiscard]] inline bool is_retired(const keyspace::Session* session) {
  return session != nullptr && std::ranges::all_of(session->secret_hash, [](char byte) { return byte == '\0'; });
}

// The old cluster may also have granted what the saved state does not show. So nothing is granted while this record
// exists, which is on a lease of its own.
inline constexpr std::string_view kGrantPauseRecordKey = "grants-paused";
// The longest default TTL, which is that of the command line. The text of ErrorId::kGrantsPaused names it.
inline constexpr std::chrono::seconds kGrantPause{15};

[[nodiscard]] inline bool are_grants_paused(const keyspace::Tables& tables) {
  return tables.may_have_records(kGrantPauseRecordKey) && tables.visible_record(kGrantPauseRecordKey) != nullptr;
}

}  // namespace conclave::coordination
