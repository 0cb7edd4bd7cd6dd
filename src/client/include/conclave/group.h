// The types for group membership and barriers. See Session::join(), Client::view_group() and Client::watch_group().
#pragma once

#include <chrono>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <stop_token>
#include <string>
#include <vector>

#include "conclave/error.h"
#include "conclave/held.h"

namespace conclave::client {

class Gathering;
class Session;

struct Member {
  std::string name{};
  std::string value{};
  int64_t session = 0;  // the session id, or the lease of an etcd client
  int64_t since = 0;    // the revision at which the name was first taken
  int64_t changed = 0;  // the revision at which the value or the session last changed
};

// The members of a group. Views with the same number have the same members, on every client.
struct GroupView {
  int64_t number = 0;
  std::vector<Member> members{};  // in the order of their names
  bool values_hidden = false;     // The user may monitor the group but not read it, so all values are empty.
};

struct GroupChange {
  int64_t number = 0;
  // If true, `joined` lists all members and replaces everything reported before.
  bool whole = false;
  std::vector<Member> joined{};
  std::vector<Member> changed{};
  std::vector<Member> left{};  // These have no values. A takeover of a name is reported as a leave and a join.
};

struct JoinOptions {
  // Waits until the name is free instead of taking it over. Use this after being replaced or losing a session.
  bool if_free = false;
  std::chrono::milliseconds timeout{0};  // limits that wait; zero means no limit
  std::stop_token cancel{};
  bool stop_in_jeopardy = false;
  std::chrono::milliseconds leave_timeout{5000};
};

// Keeps the session in a group until it is destroyed. It is move-only, and may be queried from any thread.
class [[nodiscard]] Membership {
 public:
  Membership(Membership&& other) noexcept = default;
  Membership& operator=(Membership&& other) noexcept = delete;
  Membership(const Membership&) = delete;
  Membership& operator=(const Membership&) = delete;
  // Leaves the group. It blocks for `leave_timeout` at most.
  ~Membership();

  [[nodiscard]] const std::string& group() const { return group_; }
  [[nodiscard]] const std::string& name() const { return name_; }
  // Returns whether the session is still a member. It is false in jeopardy, when the session's deadline has passed.
  [[nodiscard]] bool is_member() const;
  // Fires when the membership ends: by a takeover, the deletion of its key, the end of the session, or leave().
  [[nodiscard]] std::stop_token stop_token() const;
  // Waits up to `at_most` while the session is in jeopardy. Fails with kLost and the reason if the membership has
  // ended.
  [[nodiscard]] std::expected<void, Error> wait_member(std::chrono::milliseconds at_most) const;
  // Publishes a new value to the watchers. Fails with kLost, and changes nothing, if the membership has ended.
  [[nodiscard]] std::expected<void, Error> update(std::string value);
  // Returns kAlreadyLost if the membership had already ended.
  [[nodiscard]] HeldEnd leave();

 private:
  friend class Session;
  Membership(std::string group, std::string name, std::shared_ptr<HeldState> state);
  std::string group_;
  std::string name_;
  std::shared_ptr<HeldState> state_;
};

struct WatchGroupOptions {
  int64_t number = 0;  // resumes after this view number; zero starts with the full list
  // Called when the watch fails permanently, for example because the name is invalid or the cluster does not support
  // groups.
  std::function<void(const Error& error)> on_error{};
};

// Reports a group's changes until it is destroyed, across server failures. If changes were missed, the next report has
// `whole` set. It is move-only.
class [[nodiscard]] GroupWatch {
 public:
  class State;
  explicit GroupWatch(std::shared_ptr<State> state);
  GroupWatch(GroupWatch&& other) noexcept;
  GroupWatch& operator=(GroupWatch&& other) noexcept = delete;
  GroupWatch(const GroupWatch&) = delete;
  GroupWatch& operator=(const GroupWatch&) = delete;
  // Waits for a callback that is running, unless it is called from that callback. No callback begins afterwards.
  ~GroupWatch();

 private:
  std::shared_ptr<State> state_;
};

struct WaitOptions {
  std::chrono::milliseconds timeout{0};  // zero means no limit
  std::stop_token cancel{};
};

// A double barrier: a set of processes start their work together and finish together. Each joins the barrier's group.
//
//   auto barrier = Barrier::enter(session, "import", "part-3", 8);   // waits until 8 members have entered
//   ... work ...
//   auto lost = barrier->finish();                                    // names the members that never finished
class [[nodiscard]] Barrier {
 public:
  Barrier(Barrier&& other) noexcept;
  // Leaves the group. It blocks for five seconds at most.
  ~Barrier();
  // Joins the group and waits until it has `members` members. Fails with kLost if the membership is lost meanwhile.
  [[nodiscard]] static std::expected<Barrier, Error> enter(Session& session, const std::string& group,
                                                           const std::string& member, size_t members,
                                                           const WaitOptions& options = {});
  // The sorted names of all members that entered the barrier together, including this one.
  [[nodiscard]] const std::vector<std::string>& members() const { return members_; }
  // Marks this member as done and waits for the others. Returns the names of the members that left without finishing.
  [[nodiscard]] std::expected<std::vector<std::string>, Error> finish(const WaitOptions& options = {});

 private:
  Barrier(Membership membership, std::unique_ptr<Gathering> gathering, std::vector<std::string> members);
  Membership membership_;
  std::unique_ptr<Gathering> gathering_;
  std::vector<std::string> members_;
};

}  // namespace conclave::client
