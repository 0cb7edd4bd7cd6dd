// The lines of the log that say who did what: the audit trail of access control, and forced ends of locks and sessions.
#pragma once

#include <string>

#include "api/options.h"
#include "base/bytes.h"

namespace conclave::server {

// Refusals are warnings, and the rest is information.
void log_audit(const api::AuditEvent& event);
void log_decision(const api::Decision& decision);

// Turns a client's bytes into UTF-8, which a line of JSON must be. A backslash and each byte that is not part of a
// character become \xNN, so different keys stay different. Only the first KiB is kept, followed by "...".
[[nodiscard]] std::string audit_text(ByteView bytes);

}  // namespace conclave::server
