#include "sim/coordination/checks/claim_history.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <tuple>

namespace conclave::sim {

std::string ClaimHistory::name_of(const std::string& key) {
  const size_t slash = key.rfind('/');
  return slash == std::string::npos ? std::string() : key.substr(0, slash);
}

std::string ClaimHistory::key_of(const std::string& name, int64_t session) {
  return fmt::format("{}/{:x}", name, session);
}

int64_t ClaimHistory::session_of(const std::string& key) {
  int64_t session = 0;
  const char* begin = key.data() + (key.rfind('/') + 1);  // the whole key if it has no slash
  const char* end = key.data() + key.size();
  const auto parsed = std::from_chars(begin, end, session, 16);
  return parsed.ec == std::errc() && parsed.ptr == end ? session : 0;
}

namespace {

uint32_t parse_max_holders(const std::string& value) {
  uint32_t number = 1;
  if (value.size() > 1 && value.front() == '\0') {
    std::from_chars(value.data() + 1, value.data() + value.size(), number);
  }
  return number;
}

}  // namespace

uint32_t ClaimHistory::max_holders_of(const std::string& key) const {
  const auto lives = lifetimes_.find(key);
  return lives == lifetimes_.end() ? 1 : lives->second.back().holder_limit;
}

bool ClaimHistory::holds_at(const std::string& key, int64_t revision) const {
  const std::string name = name_of(key);
  if (token_at(key, revision) == 0) return false;
  if (owner_at(name, revision).key == key) return true;
  std::vector<std::tuple<int64_t, std::string, uint32_t>> line;
  for (const std::string& one : history_by_name_.at(name).keys) {
    for (const ClaimLifetime& incarnation : lifetimes_.at(one)) {
      if (incarnation.created <= revision && revision < incarnation.deleted)
        line.emplace_back(incarnation.created, one, incarnation.holder_limit);
    }
  }
  std::ranges::sort(line);
  uint32_t least = UINT32_MAX;
  uint32_t place = 0;
  for (const auto& [token, one, holder_limit] : line) {
    least = std::min(least, holder_limit);
    if (++place > least) return false;
    if (one == key) return true;
  }
  return false;
}

void ClaimHistory::on_event(int64_t revision, const NodeCheck::Event& event) {
  revision_ = revision;
  const std::string of = name_of(event.key);
  if (of.empty()) return;
  NameHistory& name = history_by_name_[of];
  std::vector<ClaimLifetime>& lives = lifetimes_[event.key];
  const bool stands = !lives.empty() && lives.back().deleted == INT64_MAX;
  if (event.is_put) {
    if (!stands) {
      lives.push_back({.created = revision, .holder_limit = parse_max_holders(event.value)});
      name.keys.insert(event.key);
      name.claims.emplace(revision, event.key);
      claim_keys_by_session_[session_of(event.key)].insert(event.key);
    }
    lives.back().mod_revision = revision;
    lives.back().value = event.value;
    lives.back().lease = event.lease;
  } else if (stands) {
    lives.back().deleted = revision;
    name.claims.erase({lives.back().created, event.key});
  }
  Owner owner{.since_revision = revision};
  if (!name.claims.empty()) {
    const auto& [token, key] = *name.claims.begin();
    const ClaimLifetime& incarnation = lifetimes_[key].back();
    owner = {.since_revision = revision,
             .token = token,
             .key = key,
             .mod_revision = incarnation.mod_revision,
             .value = incarnation.value};
  }
  // Record at most one change of owner per revision.
  if (name.owners.back().since_revision == revision) name.owners.pop_back();
  const Owner& before = name.owners.back();
  if (before.token != owner.token || before.key != owner.key || before.mod_revision != owner.mod_revision) {
    name.owners.push_back(std::move(owner));
  }
}

const std::vector<ClaimHistory::Owner>& ClaimHistory::owners(const std::string& name) const {
  static const std::vector<Owner> none = {{}};
  const auto found = history_by_name_.find(name);
  return found == history_by_name_.end() ? none : found->second.owners;
}

ClaimHistory::Owner ClaimHistory::owner_at(const std::string& name, int64_t revision) const {
  const std::vector<Owner>& all = owners(name);
  return *std::prev(std::ranges::upper_bound(all, std::max<int64_t>(revision, 0), {}, &Owner::since_revision));
}

int64_t ClaimHistory::token_at(const std::string& key, int64_t revision) const {
  const auto lives = lifetimes_.find(key);
  if (lives == lifetimes_.end()) return 0;
  for (const ClaimLifetime& incarnation : lives->second) {
    if (incarnation.created <= revision && revision < incarnation.deleted) return incarnation.created;
  }
  return 0;
}

std::string ClaimHistory::key_with_token(const std::string& name, int64_t token) const {
  const auto history = history_by_name_.find(name);
  if (history == history_by_name_.end()) return {};
  const auto claim = history->second.claims.lower_bound({token, ""});
  return claim != history->second.claims.end() && claim->first == token ? claim->second : "";
}

LeaseId ClaimHistory::lease_of(const std::string& key) const {
  const auto lives = lifetimes_.find(key);
  return lives == lifetimes_.end() ? LeaseId() : lives->second.back().lease;
}

std::vector<std::string> ClaimHistory::claim_keys_at(int64_t session, int64_t revision) const {
  std::vector<std::string> standing;
  const auto keys = claim_keys_by_session_.find(session);
  if (keys == claim_keys_by_session_.end()) return standing;
  for (const std::string& key : keys->second) {
    if (token_at(key, revision) != 0) standing.push_back(key);
  }
  return standing;
}

}  // namespace conclave::sim
