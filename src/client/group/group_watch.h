// Implements the stream that watches one group, and the waiting for its members.
#pragma once

#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "client/session/watch_stream.h"
#include "conclave/group.h"
#include "conclave/v1/group.pb.h"

namespace conclave::client {

[[nodiscard]] Member member_of(const v1::GroupMember& member);

class GroupWatch::State final : public WatchStream {
 public:
  using ChangeCallback = std::function<void(const GroupChange& change)>;
  [[nodiscard]] static std::shared_ptr<State> start(std::shared_ptr<Io> io, std::string group, Listener listener,
                                                    ChangeCallback told, WatchGroupOptions options);
  State(std::shared_ptr<Io> io, std::string group, Listener listener, ChangeCallback told, WatchGroupOptions options);

 private:
  std::string first_request() override;
  void on_response(ByteView message) override;
  void on_other_history(const std::string&) override { view_number_ = 0; }
  void on_error(const Error& error) override;

  const std::string group_;
  const ChangeCallback on_change_;
  const WatchGroupOptions options_;
  int64_t view_number_ = 0;
  std::optional<GroupChange> partial_view_;  // a full member list whose remaining parts are still to come
};

// Tracks the present and former members of a group, so that a caller can wait for a condition on them.
class Gathering {
 public:
  struct MemberHistory {
    int64_t number = 0;  // the view number; zero before the first update
    std::map<std::string, Member> present;
    std::map<std::string, Member> departed;  // former members, with their last values
    std::optional<GroupView> view_at_goal;   // the first view that met the goal
  };
  // `goal` is evaluated at every revision, so a view that meets it only for a moment is still noticed.
  using ViewPredicate = std::function<bool(const MemberHistory& seen)>;
  Gathering(std::shared_ptr<Io> io, std::string group, ViewPredicate goal);

  [[nodiscard]] std::expected<GroupView, Error> wait_for_goal(const WaitOptions& options);
  // Waits for a condition that stays true once it is met.
  [[nodiscard]] std::expected<void, Error> wait(const WaitOptions& options,
                                                const std::function<bool(const MemberHistory& seen)>& is_enough);

 private:
  struct State {
    explicit State(ViewPredicate awaited) : goal(std::move(awaited)) {}
    const ViewPredicate goal;
    std::mutex mutex;
    std::condition_variable_any changed;
    MemberHistory seen;          // guarded by the mutex
    std::optional<Error> error;  // guarded by the mutex
    void apply(const GroupChange& change);
    void advance_to(int64_t number);
  };
  const std::shared_ptr<Io> io_;
  const std::shared_ptr<State> state_;
  const GroupWatch watch_;
};

}  // namespace conclave::client
