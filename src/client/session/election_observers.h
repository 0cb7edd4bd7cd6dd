// ElectionObservers delivers the leader changes that one session receives to the application's observers. Several
// observers of the same election share one subscription. It is used on the client's thread.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "client/core/session_core.h"
#include "client/session/session_view.h"
#include "conclave/session.h"

namespace conclave::client {

class Io;

class Observation::State : public std::enable_shared_from_this<State> {
 public:
  State(std::shared_ptr<Io> io, int64_t session, std::shared_ptr<SessionView> view, std::string name,
        std::function<void(const Leader&)> seen, ObserveOptions options)
      : io_(std::move(io)),
        session_(session),
        view_(std::move(view)),
        name_(std::move(name)),
        on_leader_(std::move(seen)),
        options_(std::move(options)) {}
  [[nodiscard]] const std::string& name() const { return name_; }
  [[nodiscard]] int64_t session() const { return session_; }
  [[nodiscard]] Io& io() const { return *io_; }
  [[nodiscard]] bool wants_candidates() const { return options_.candidates; }
  // These post a callback. end() waits for one that is running, and no other runs after it.
  void notify(Leader leader);
  void refuse(const Error& error);
  void end();
  [[nodiscard]] bool is_live() const { return is_live_; }

 private:
  const std::shared_ptr<Io> io_;
  const int64_t session_;
  const std::shared_ptr<SessionView> view_;
  const std::string name_;
  const std::function<void(const Leader&)> on_leader_;
  const ObserveOptions options_;
  std::recursive_mutex callback_mutex_;  // held during a callback, so the client's thread never takes it
  std::atomic<bool> is_live_ = true;
  std::mutex waiting_mutex_;
  std::deque<Leader> waiting_;  // one for each posted callback
};

class ElectionObservers {
 public:
  using Observers = std::vector<std::weak_ptr<Observation::State>>;

  // Adds an observer and notifies it of the last known leader. Returns true if the session must subscribe, because this
  // is the election's first observer or the first that wants the candidates.
  [[nodiscard]] bool add(const std::shared_ptr<Observation::State>& observer);
  // Drops the observers that have ended. Returns true if the last one was dropped, so the session must unsubscribe.
  [[nodiscard]] bool remove_ended(const std::string& name);
  // Removes and returns all observers of an election.
  [[nodiscard]] Observers extract(const std::string& name);
  void on_leader(const LeaderSeen& seen);

 private:
  struct Election {
    Observers observers;
    bool wants_candidates = false;
    std::optional<Leader> last_leader;
  };
  std::map<std::string, Election> elections_;
};

}  // namespace conclave::client
