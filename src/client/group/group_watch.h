// Implements the stream that watches one group. It runs on the client's thread, and resumes on another server after a
// failure.
#pragma once

#include <atomic>
#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "client/transport/io.h"
#include "conclave/group.h"
#include "conclave/v1/group.pb.h"

namespace conclave::client {

[[nodiscard]] Member member_of(const v1::GroupMember& member);

class GroupWatch::State : public std::enable_shared_from_this<State> {
 public:
  using ChangeCallback = std::function<void(const GroupChange& change)>;
  // The library's own callbacks never block, so they run on the client's thread and wait for none of the application's.
  enum class Listener : uint8_t { kApplication, kLibrary };
  [[nodiscard]] static std::shared_ptr<State> start(std::shared_ptr<Io> io, std::string group, Listener listener,
                                                    ChangeCallback told, WatchGroupOptions options);
  State(std::shared_ptr<Io> io, std::string group, Listener listener, ChangeCallback told, WatchGroupOptions options)
      : io_(std::move(io)),
        group_(std::move(group)),
        listener_(listener),
        on_change_(std::move(told)),
        options_(std::move(options)),
        view_number_(options_.number) {}

  // This is safe to call from any thread. It waits for a running callback.
  void end();

  // ---- Only on the client's thread ----
  void open();
  void shut_down();

 private:
  void schedule_reopen();
  void choose_cluster();
  void log_in();
  void open_stream();
  void fail(const net::GrpcStatus& status);
  void on_message(ByteView message);
  void on_finished(const net::GrpcStatus& status);
  void notify(std::move_only_function<void()> callback);

  const std::shared_ptr<Io> io_;
  const std::string group_;
  const Listener listener_;
  const ChangeCallback on_change_;
  const WatchGroupOptions options_;
  std::recursive_mutex mutex_;
  bool is_live_ = true;  // guarded by the mutex
  std::atomic<size_t> waiting_callbacks_ = 0;

  size_t endpoint_index_ = 0;
  int64_t view_number_ = 0;
  std::optional<GroupChange> partial_view_;  // a full member list whose remaining parts are still to come
  std::unique_ptr<net::ClientCall> call_;
  std::string auth_token_;           // the authentication token of the current stream
  bool was_access_refused_ = false;  // Access was refused since the last message.
  net::TimerId reopen_timer_ = 0;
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
