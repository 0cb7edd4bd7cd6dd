// Groups: who is there. See Session::join(), Client::view_group(), Client::watch_group(); for processes that begin and
// end together: Barrier.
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
  int64_t session = 0;  // or the lease of a client of etcd
  int64_t since = 0;    // revisions: when the name was taken first,
  int64_t changed = 0;  // and when the value or the session last changed
};

// The same number means the same members, whoever asks.
struct GroupView {
  int64_t number = 0;
  std::vector<Member> members{};  // in the order of their names
};

struct GroupChange {
  int64_t number = 0;
  // Forget what was told before: `joined` has all there are.
  bool whole = false;
  std::vector<Member> joined{};
  std::vector<Member> changed{};
  std::vector<Member> left{};  // without values. Another session under a name: one that left, and one that joined
};

struct JoinOptions {
  // Waits while another has the name, rather than taking it over: for who was replaced, or lost its session.
  bool if_free = false;
  std::chrono::milliseconds timeout{0};  // of that wait; zero: none
  std::stop_token cancel{};
  bool stop_in_jeopardy = false;
  std::chrono::milliseconds leave_timeout{5000};
};

// While it lives, the session is a member. At the end of its scope it leaves. Move-only; any thread may ask.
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
  // By the clock at this call; false in jeopardy.
  [[nodiscard]] bool is_member() const;
  // Fires once, when it is over: another session took the name, its key was deleted, the session has ended, or it
  // leaves.
  [[nodiscard]] std::stop_token stop_token() const;
  // Why it is over; kLost: REPLACED, DELETED, SESSION_EXPIRED, ...
  [[nodiscard]] std::expected<void, Error> wait_member(std::chrono::milliseconds at_most) const;
  // Another value, which those who watch see. kLost: it is no member any more, and nothing was changed.
  [[nodiscard]] std::expected<void, Error> update(std::string value);
  // kAlreadyLost: it was over before.
  [[nodiscard]] HeldEnd leave();

 private:
  friend class Session;
  Membership(std::string group, std::string name, std::shared_ptr<HeldState> state);
  std::string group_;
  std::string name_;
  std::shared_ptr<HeldState> state_;
};

struct WatchGroupOptions {
  int64_t number = 0;  // go on behind it; zero: the whole first
  // It cannot be watched, and nothing more is told: the name is wrong, or the cluster older than groups.
  std::function<void(const Error& error)> on_error{};
};

// While it lives, the changes of a group are told, through whichever server answers; none is skipped unless `whole`
// says so. Move-only.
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
  std::chrono::milliseconds timeout{0};  // zero: none
  std::stop_token cancel{};
};

// Processes that begin their work together, and end it together: each is a member of the barrier's group.
//
//   auto barrier = Barrier::enter(session, "import", "part-3", 8);   // 8 are there
//   ... work ...
//   auto lost = barrier->finish();                                    // names the members that never finished
class [[nodiscard]] Barrier {
 public:
  Barrier(Barrier&& other) noexcept;
  // Leaves the group. It blocks for five seconds at most.
  ~Barrier();
  // Joins the group and waits until it has that many members. Fails with kLost if the membership is lost meanwhile.
  [[nodiscard]] static std::expected<Barrier, Error> enter(Session& session, const std::string& group,
                                                           const std::string& member, size_t members,
                                                           const WaitOptions& options = {});
  // The names of all that began together, this one included, in order.
  [[nodiscard]] const std::vector<std::string>& members() const { return members_; }
  // Says that this one is done, and waits until the others are. Those that went without saying so.
  [[nodiscard]] std::expected<std::vector<std::string>, Error> finish(const WaitOptions& options = {});

 private:
  Barrier(Membership membership, std::unique_ptr<Gathering> gathering, std::vector<std::string> members);
  Membership membership_;
  std::unique_ptr<Gathering> gathering_;
  std::vector<std::string> members_;
};

}  // namespace conclave::client
