// The stream by which a client follows one group: on the client's thread, at whichever server answers, from where it
// was.
#pragma once

#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "client/io.h"
#include "conclave/group.h"
#include "conclave/v1/group.pb.h"

namespace conclave::client {

[[nodiscard]] Member member_of(const v1::GroupMember& member);

class GroupWatch::State : public std::enable_shared_from_this<State> {
 public:
  using Told = std::function<void(const GroupChange& change)>;
  State(std::shared_ptr<Io> io, std::string group, Told told, WatchGroupOptions options)
      : io_(std::move(io)),
        group_(std::move(group)),
        told_(std::move(told)),
        options_(std::move(options)),
        number_(options_.number) {}

  // Any thread. Of end(): what is told at the moment is waited for.
  void begin();
  void end();

  // ---- The client's thread ----
  void open();
  void shut();

 private:
  void open_later();
  void log_in();
  void fail(const net::GrpcStatus& status);
  void on_message(ByteView message);
  void on_finished(const net::GrpcStatus& status);
  void tell(const GroupChange& change);

  const std::shared_ptr<Io> io_;
  const std::string group_;
  const Told told_;
  const WatchGroupOptions options_;
  std::recursive_mutex mutex_;
  bool live_ = true;  // under the mutex

  size_t endpoint_ = 0;
  int64_t number_ = 0;
  std::optional<GroupChange> whole_;  // of which not all parts are here
  std::unique_ptr<net::ClientCall> call_;
  std::string token_;         // sent with the stream
  bool was_refused_ = false;  // since the last message
  net::TimerId timer_ = 0;
};

// A group that somebody waits for: who is there, and who was.
class Gathering {
 public:
  struct Seen {
    int64_t number = 0;  // zero: nothing yet
    std::map<std::string, Member> there;
    std::map<std::string, Member> gone;  // as they were last
    std::optional<GroupView> at_goal;    // the first view that met the goal
  };
  // The goal is tested at every revision, so it is noticed even if it holds only for a moment.
  using Goal = std::function<bool(const Seen& seen)>;
  Gathering(std::shared_ptr<Io> io, std::string group, Goal goal);

  [[nodiscard]] std::expected<GroupView, Error> wait_for_goal(const WaitOptions& options);
  // Waits for a condition that lasts once it holds.
  [[nodiscard]] std::expected<void, Error> wait(const WaitOptions& options,
                                                const std::function<bool(const Seen& seen)>& is_enough);

 private:
  struct State {
    explicit State(Goal awaited) : goal(std::move(awaited)) {}
    const Goal goal;
    std::mutex mutex;
    std::condition_variable_any changed;
    Seen seen;                   // under the mutex
    std::optional<Error> error;  // under the mutex
    void take(const GroupChange& change);
    void reach(int64_t number);
  };
  const std::shared_ptr<Io> io_;
  const std::shared_ptr<State> state_;
  const GroupWatch watch_;
};

}  // namespace conclave::client
