#include "sim/access/access_rules.h"

#include <algorithm>

namespace conclave::sim {
namespace {

// An uncovered gap starts either at the start of the span or at the end of a permission, so only those keys are tested.
bool covers(const std::vector<KeySpan>& permitted, const KeySpan& span) {
  std::vector<std::string> candidates{span.key};
  for (const KeySpan& each : permitted) candidates.push_back(each.end.empty() ? each.key + '\0' : each.end);
  return std::ranges::all_of(candidates, [&](const std::string& key) {
    return !span.contains(key) ||
           std::ranges::any_of(permitted, [&](const KeySpan& each) { return each.contains(key); });
  });
}

std::string text_of(const KeySpan& span) {
  return span.end.empty() ? span.key : fmt::format("[{},{})", span.key, span.end.front() == '\0' ? "" : span.end);
}

}  // namespace

bool KeySpan::contains(const std::string& other) const {
  if (end.empty()) return other == key;
  return other >= key && (end == std::string(1, '\0') || other < end);
}

const AccessRules::User* AccessRules::find(const std::string& name) const {
  const auto found = users.find(name);
  return found == users.end() ? nullptr : &found->second;
}

const AccessRules::User* AccessRules::user_of(const Caller& caller) const {
  if (const Credentials& shown = caller.credentials; shown.token.empty())
    return shown.is_member || shown.is_forwarded ? nullptr : find(shown.certificate);
  const User* user = find(caller.token_user);
  return user != nullptr && user->generation == caller.token_generation ? user : nullptr;
}

bool AccessRules::is_root(const Caller& caller) const {
  const User* user = user_of(caller);
  return caller.credentials.is_local || (user != nullptr && user->roles.contains("root"));
}

bool AccessRules::allows(const Caller& caller, const RequiredPermissions& required_permissions) const {
  if (!enabled || required_permissions.allows_anonymous || is_root(caller)) return true;
  const User* user = user_of(caller);
  if (user == nullptr || required_permissions.root) return false;
  std::vector<KeySpan> readable;
  std::vector<KeySpan> writable;
  for (const auto& [name, permissions] : roles) {
    if (!user->roles.contains(name)) continue;
    for (const Permission& permission : permissions) {
      if (permission.read) readable.push_back(permission.keys);
      if (permission.write) writable.push_back(permission.keys);
    }
  }
  return std::ranges::all_of(required_permissions.reads, [&](const KeySpan& span) { return covers(readable, span); }) &&
         std::ranges::all_of(required_permissions.writes, [&](const KeySpan& span) { return covers(writable, span); });
}

std::string describe(const Caller& caller) {
  if (caller.credentials.is_local) return "the local socket";
  if (!caller.token_user.empty()) return fmt::format("a token of {}#{}", caller.token_user, caller.token_generation);
  if (!caller.credentials.token.empty()) return "a forged token";
  if (caller.credentials.certificate.empty()) return "no credentials";
  if (caller.credentials.is_forwarded) return "a proxy's certificate of " + caller.credentials.certificate;
  return fmt::format("a {}certificate of {}", caller.credentials.is_member ? "member's " : "",
                     caller.credentials.certificate);
}

std::string describe(const RequiredPermissions& required_permissions) {
  std::string text = required_permissions.allows_anonymous ? "nothing" : required_permissions.root ? "root" : "a user";
  for (const KeySpan& span : required_permissions.reads) text += ", read " + text_of(span);
  for (const KeySpan& span : required_permissions.writes) text += ", write " + text_of(span);
  for (const int64_t lease : required_permissions.leases_read) text += fmt::format(", read lease {}", lease);
  for (const int64_t lease : required_permissions.leases_written) text += fmt::format(", write lease {}", lease);
  if (required_permissions.session != 0) text += fmt::format(", session {}", required_permissions.session);
  return text;
}

std::string describe(const AccessRules& rules) {
  std::string text = rules.enabled ? "enabled" : "disabled";
  for (const auto& [name, user] : rules.users) {
    text += fmt::format("; {}#{}:", name, user.generation);
    for (const std::string& role : user.roles) text += " " + role;
  }
  for (const auto& [name, permissions] : rules.roles) {
    text += fmt::format("; {}:", name);
    for (const AccessRules::Permission& each : permissions) {
      text += fmt::format(" {}{}={}", each.read ? "r" : "", each.write ? "w" : "", text_of(each.keys));
    }
  }
  return text;
}

}  // namespace conclave::sim
