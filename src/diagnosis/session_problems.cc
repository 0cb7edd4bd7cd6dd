#include "diagnosis/session_problems.h"

#include <algorithm>
#include <string>

#include <fmt/format.h>

#include "text/short_duration.h"

namespace conclave::diagnosis {

Problems session_problems(const v1::SessionDescription& session, std::string_view prefix, int64_t long_wait_ms) {
  if (!session.is_retired() || session.remaining_ms() < long_wait_ms) return {};
  const auto claim = std::ranges::find_if(session.claims(),
                                          [prefix](const v1::Claim& each) { return each.name().starts_with(prefix); });
  Subject subject;
  std::string held = "its tasks, items or memberships";
  if (claim != session.claims().end()) {
    if (claim->kind() == v1::LOCK) subject = {.kind = "lock", .name = claim->name()};
    held = fmt::format("'{}'", claim->name());
    if (session.claims_size() > 1)
      held += fmt::format(" and {}{} more", session.more_claims() ? "over " : "", session.claims_size() - 1);
  } else if (!prefix.empty()) {
    return {};
  }
  const std::string client = session.description().empty() ? "" : fmt::format(" ({})", session.description());
  return {make_problem(
      subject, kWarning, "retired_session",
      fmt::format("session {:x}{} is from before a restore or recovery, and blocks {} for another {}",
                  session.session(), client, held, format_short_duration(session.remaining_ms())),
      fmt::format("Once its program has stopped, or has heard of the loss: `conclave sessions kill --now {:x}`.",
                  session.session()))};
}

}  // namespace conclave::diagnosis
