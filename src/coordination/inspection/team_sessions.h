// A team has several logins, so whoever may read and write a whole namespace may list, describe, kill and break the
// sessions that were opened in it. This is checked before proposing, and gives no right to use such a session.
#pragma once

#include "access/check.h"
#include "base/types.h"

namespace conclave::coordination {

// Returns whether the lease is such a session's, and that session holds nothing outside its namespace.
[[nodiscard]] bool is_team_session(const access::Check& caller, LeaseId id);

inline access::Check& require_describe_session(access::Check& caller, LeaseId id) {
  return is_team_session(caller, id) ? caller : caller.require_read_lease(id);
}

inline access::Check& require_end_session(access::Check& caller, LeaseId id) {
  return is_team_session(caller, id) ? caller : caller.require_write_lease(id);
}

}  // namespace conclave::coordination
