#include "server/log/audit.h"

#include <fmt/format.h>

#include "server/log/log.h"

namespace conclave::server {
namespace {

// Logged text is truncated, because a key can exceed a MiB and an unauthorised caller must not be able to fill the log.
constexpr size_t kAuditTextBytesMax = 1024;
constexpr size_t kCharacterBytesMax = 4;

// Returns the size of the first UTF-8 character, or zero if the bytes do not start with a valid one.
size_t first_character_size(ByteView bytes) {
  for (size_t size = 1; size <= kCharacterBytesMax; ++size) {
    if (is_utf8(bytes.substr(0, size))) return size;
  }
  return 0;
}

}  // namespace

std::string audit_text(ByteView bytes) {
  std::string text;
  for (ByteView rest = bytes.substr(0, kAuditTextBytesMax); !rest.empty();) {
    if (const size_t size = first_character_size(rest); size > 0 && rest.front() != '\\') {
      text += rest.substr(0, size);
      rest.remove_prefix(size);
    } else {
      text += fmt::format("\\x{:02x}", static_cast<unsigned char>(rest.front()));
      rest.remove_prefix(1);
    }
  }
  if (bytes.size() > kAuditTextBytesMax) text += "...";
  return text;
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
