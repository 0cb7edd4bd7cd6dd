#include "server/log/audit.h"

#include <fmt/format.h>

#include "base/to_text.h"
#include "server/log/log.h"

namespace conclave::server {

// It is cut short, because an unauthorised caller must not be able to fill the log.
std::string audit_text(ByteView bytes) {
  return to_short_text(bytes, "\\");
}

void log_audit(const api::AuditEvent& event) {
  const LogFields fields = {{"user", audit_text(event.user)},
                            {"address", event.address},
                            {"call", std::string(event.call)},
                            {"range", audit_text(event.range)},
                            {"verdict", std::string(event.verdict)}};
  if (event.verdict == "done" || event.verdict == "failed") {
    log_info("audit", "a call was allowed", fields);
  } else {
    log_warning("audit", "a call was refused", fields);
  }
}

void log_forced_action(const api::ForcedAction& decision) {
  LogFields fields = {{"name", decision.name}, {"token", decision.token == 0 ? "" : fmt::format("{}", decision.token)}};
  const bool has_expired = decision.event == api::kOwnerExpiredEvent;
  if (!has_expired) fields.insert(fields.end(), {{"reason", decision.reason}, {"caller", decision.caller}});
  if (!decision.description.empty()) fields.push_back({"holder", decision.description});
  log_warning(decision.event,
              has_expired ? "a holder lost its lock or term because its session or lease ended without a release"
                          : "a lock or session was ended by force",
              fields);
}

}  // namespace conclave::server
