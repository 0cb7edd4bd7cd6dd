#include "sim/coordination/checks/group_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "client/core/session_core.h"
#include "sim/coordination/checks/claim_history.h"

namespace conclave::sim {
namespace {

std::string key_of(const std::string& group, const std::string& member) {
  return group + "/" + member;
}

}  // namespace

void GroupCheck::on_event(int64_t revision, const NodeCheck::Event& event) {
  const std::string group = ClaimHistory::name_of(event.key);
  if (!group.starts_with("group")) return;
  const std::string name = event.key.substr(group.size() + 1);
  const auto known = lease_by_member_key_.find(event.key);
  const int64_t before = known == lease_by_member_key_.end() ? 0 : known->second;
  const int64_t now = event.is_put ? event.lease.value() : 0;
  check_member_change_allowed(event.key, before, now);
  std::vector<Change>& changes = changes_by_group_[group];
  if (before != 0 && before != now) changes.push_back({.revision = revision, .kind_symbol = '-', .name = name});
  if (now != 0) {
    changes.push_back({.revision = revision,
                       .kind_symbol = before == now ? '=' : '+',
                       .name = name,
                       .member = {.value = event.value, .lease = now}});
  }
  if (now != 0 && before != now) ++join_count_;
  if (now != 0 && before != 0 && before != now) ++replacement_count_;
  if (event.is_put) {
    lease_by_member_key_[event.key] = now;
  } else {
    lease_by_member_key_.erase(event.key);
  }
}

// Checks that the current command's session may change this member key from lease `before` to lease `now`.
void GroupCheck::check_member_change_allowed(const std::string& key, int64_t before, int64_t now) {
  const auto session = static_cast<int64_t>(command_header_.session.value());
  const auto found = session_requests_.find({session, command_header_.sequence});
  if (session == 0 || found == session_requests_.end()) return;
  const v1::SessionRequest& request = found->second;
  const bool throws_out = before != 0 && before != session;
  if (throws_out && (!request.has_join() || request.join().if_free())) {
    check_.report_violation(fmt::format("session {:x} changed {}, which was {:x}'s, by {}", session, key, before,
                                        request.ShortDebugString()));
  }
  if (now != 0 && now != session) {
    check_.report_violation(fmt::format("session {:x} put {} on lease {:x}", session, key, now));
  }
}

void GroupCheck::note_request(int64_t session, const v1::SessionRequest& request) {
  const bool is_its = request.has_join() || request.has_update() || request.has_leave() || request.has_cancel();
  if (is_its) session_requests_[{session, request.sequence()}] = request;
}

void GroupCheck::note_membership_lost(int64_t session, const std::string& member_name) {
  const std::optional<v1::Membership> membership = client::parse_member_name(member_name);
  if (lease_of(membership->group(), membership->member()) != session) return;
  check_.report_violation(fmt::format("session {:x} was told that it is no longer {} of {}, but it still is", session,
                                      membership->member(), membership->group()));
}

int64_t GroupCheck::lease_of(const std::string& group, const std::string& member) const {
  const auto found = lease_by_member_key_.find(key_of(group, member));
  return found == lease_by_member_key_.end() ? 0 : found->second;
}

GroupCheck::Members GroupCheck::members_at(const std::string& group, int64_t number) const {
  Members members;
  const auto changes = changes_by_group_.find(group);
  if (changes == changes_by_group_.end()) return members;
  for (const Change& change : changes->second) {
    if (change.revision > number) break;
    if (change.kind_symbol == '-') {
      members.erase(change.name);
    } else {
      members[change.name] = change.member;
    }
  }
  return members;
}

// The message must contain exactly the changes since the watcher's previous view. They must come in the order in which
// they happened, whichever of the message's lists a client reads first.
void GroupCheck::check_changes_in_order(const Watcher& watcher, const v1::GroupChange& change) {
  using Entry = std::tuple<int64_t, char, std::string>;
  for (const std::string_view reading_order : {"-+=", "=+-"}) {
    std::vector<Entry> happened;
    for (const Change& one : changes_by_group_[watcher.group]) {
      if (one.revision > watcher.number && one.revision <= change.number())
        happened.emplace_back(one.revision, one.kind_symbol, one.name);
    }
    std::ranges::stable_sort(happened, {}, [&](const Entry& entry) {
      return std::pair(std::get<0>(entry), reading_order.find(std::get<1>(entry)));
    });
    std::vector<Entry> told;
    std::map<std::string, int64_t> revision_by_member;
    for (const char kind : reading_order) {
      for (const v1::GroupMember& member : kind == '-'   ? change.left()
                                           : kind == '+' ? change.joined()
                                                         : change.changed()) {
        told.emplace_back(member.changed(), kind, member.name());
        if (revision_by_member.try_emplace(member.name(), member.changed()).first->second == member.changed()) continue;
        check_.report_violation(
            fmt::format("a watcher of {} was told of {} twice in one message", watcher.group, member.name()));
      }
    }
    if (told == happened) continue;
    check_.report_violation(fmt::format("a watcher of {} was told of {} changes between {} and {}, and there were {}{}",
                                        watcher.group, told.size(), watcher.number, change.number(), happened.size(),
                                        std::ranges::is_permutation(told, happened) ? " in another order" : ""));
  }
}

void GroupCheck::note_received(Watcher& watcher, const v1::GroupChange& change) {
  ++delivered_change_count_;
  const int64_t before = watcher.number;
  if (change.whole()) {
    watcher.members.clear();
  } else if (!watcher.is_partial) {
    if (change.number() <= before) {
      check_.report_violation(
          fmt::format("a watcher of {} at number {} was told of {}", watcher.group, before, change.number()));
    }
    check_changes_in_order(watcher, change);
  }
  for (const v1::GroupMember& member : change.left()) watcher.members.erase(member.name());
  for (const auto* members : {&change.joined(), &change.changed()}) {
    for (const v1::GroupMember& member : *members) {
      watcher.members[member.name()] = {.value = member.value(), .lease = member.session()};
    }
  }
  watcher.is_partial = change.more();
  if (change.more()) return;
  watcher.number = change.number();
  if (watcher.members != members_at(watcher.group, watcher.number)) {
    check_.report_violation(
        fmt::format("a watcher of {} has the wrong members at view {}", watcher.group, watcher.number));
  }
}

std::string GroupCheck::describe_lag(const Watcher& watcher) const {
  if (watcher.number != 0 && watcher.members == members_at(watcher.group, INT64_MAX)) return {};
  return fmt::format("a watcher of {} is at number {} and has not caught up", watcher.group, watcher.number);
}

}  // namespace conclave::sim
