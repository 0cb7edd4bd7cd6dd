#include "client/session/held_claims.h"
#include "conclave/reasons.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

namespace conclave::client {

void HeldClaims::add(const std::shared_ptr<HeldState>& held) {
  for (const HeldClaim& claim : held->claims()) by_name_[claim.name] = held;
}

std::shared_ptr<HeldState> HeldClaims::find(const std::string& name) const {
  const auto found = by_name_.find(name);
  return found == by_name_.end() ? nullptr : found->second.lock();
}

void HeldClaims::on_lost(const ClaimLost& lost) {
  const auto found = by_name_.find(lost.name);
  if (found == by_name_.end()) return;
  const std::shared_ptr<HeldState> held = found->second.lock();
  const bool is_this = held && std::ranges::any_of(held->claims(), [&](const HeldClaim& claim) {
                         return claim.name == lost.name && claim.token == lost.token;
                       });
  if (!is_this) return;
  by_name_.erase(found);
  if (const std::optional<v1::Membership> member = parse_member_name(lost.name)) {
    const std::string what = fmt::format("{} of {}", member->member(), member->group());
    return lost.by == 0
               ? held->lose(HeldState::EndCause::kLost, reason::kDeleted, fmt::format("the key of {} is gone", what))
               : held->lose(HeldState::EndCause::kLost, reason::kReplaced,
                            fmt::format("session {:x} is {} now", static_cast<uint64_t>(lost.by), what));
  }
  const bool forced = lost.reason == v1::Lost::FORCED;
  held->lose(HeldState::EndCause::kLost, forced ? reason::kForced : reason::kDeleted,
             fmt::format("the claim on {} was {}{}{}", lost.name, forced ? "revoked" : "deleted",
                         lost.note.empty() ? "" : ": ", lost.note));
}

void HeldClaims::on_jeopardy() {
  for (const auto& [name, each] : by_name_) {
    if (const auto held = each.lock()) held->on_jeopardy();
  }
}

void HeldClaims::end_all(HeldState::EndCause how, const std::string& reason, const std::string& message) {
  const auto all = std::exchange(by_name_, {});
  for (const auto& [name, each] : all) {
    if (const auto held = each.lock()) held->lose(how, reason, message);
  }
}

}  // namespace conclave::client
