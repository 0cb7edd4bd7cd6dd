// Checks group membership against the committed history. Watchers at the same view number must see the same members,
// view numbers must increase, and every change must be delivered in order unless the full list is resent. A replaced
// member must not change anything, and a join that waits for a name must not evict its holder.
//
// Group names begin with "group". The members are the leased keys directly below the name.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "conclave/v1/session.pb.h"
#include "sim/node/node_check.h"

namespace conclave::sim {

class GroupCheck final : public NodeCheck::Observer {
 public:
  struct Member {
    std::string value;
    int64_t lease = 0;
    friend bool operator==(const Member&, const Member&) = default;
  };
  using Members = std::map<std::string, Member>;

  // Registers itself as an observer of `check`, which must outlive the run.
  explicit GroupCheck(NodeCheck& check) : check_(check) { check.add_observer(*this); }

  void on_command(const NodeCheck::AppliedCommand& command) override { command_header_ = command.header; }
  void on_event(int64_t revision, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId, bool) override {}

  void note_request(int64_t session, const v1::SessionRequest& request);
  // Records that the session was notified of losing a membership. `member_name` is in SessionCore's format.
  void note_membership_lost(int64_t session, const std::string& member_name);

  // ---- Watchers ----
  struct Watcher {
    std::string group;
    int64_t number = 0;  // the last view number received, or zero
    Members members;
    bool is_partial = false;  // more parts of the full member list are to come
  };
  // Checks a change that a watcher received and applies it to `watcher`.
  void note_received(Watcher& watcher, const v1::GroupChange& change);

  [[nodiscard]] int64_t lease_of(const std::string& group, const std::string& member) const;
  // Describes what the watcher has not seen yet, or returns "" if it is up to date.
  [[nodiscard]] std::string describe_lag(const Watcher& watcher) const;
  [[nodiscard]] uint64_t joins() const { return join_count_; }
  [[nodiscard]] uint64_t replacements() const { return replacement_count_; }
  [[nodiscard]] uint64_t changes_delivered() const { return delivered_change_count_; }

 private:
  struct Change {
    int64_t revision = 0;
    char kind_symbol = 0;  // '+' joined, '=' changed, '-' left
    std::string name;
    Member member;
  };
  void check_member_change_allowed(const std::string& key, int64_t before, int64_t now);
  void check_changes_in_order(const Watcher& watcher, const v1::GroupChange& change);
  [[nodiscard]] Members members_at(const std::string& group, int64_t number) const;

  NodeCheck& check_;
  keyspace::CommandHeader command_header_;
  std::map<std::string, std::vector<Change>> changes_by_group_;  // keyed by group name
  std::map<std::string, int64_t> lease_by_member_key_;           // the lease of each existing member key
  std::map<std::pair<int64_t, uint64_t>, v1::SessionRequest> session_requests_;  // keyed by (session, sequence)
  uint64_t join_count_ = 0;
  uint64_t replacement_count_ = 0;
  uint64_t delivered_change_count_ = 0;
};

}  // namespace conclave::sim
