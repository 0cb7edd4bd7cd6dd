// Implements Router, which joins a watch of a pool's ownership keys with one of its workers.
#include <condition_variable>
#include <map>
#include <mutex>
#include <utility>
#include <variant>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "client/core/limits.h"
#include "client/group/group_watch.h"
#include "client/session/session_view.h"
#include "conclave/client.h"
#include "conclave/pool.h"

namespace conclave::client {

class Router::State {
 public:
  using NameOrNumber = std::variant<std::string_view, uint32_t>;

  void apply_owner_changes(const GroupChange& change) { apply_change(change, owners_); }
  void apply_worker_changes(const GroupChange& change) { apply_change(change, workers_); }
  void fail(const Error& error) {
    const std::lock_guard lock(mutex_);
    error_ = error;
    changed_.notify_all();
  }
  [[nodiscard]] std::optional<Error> error() {
    const std::lock_guard lock(mutex_);
    return error_;
  }
  [[nodiscard]] std::optional<Owner> wait(NameOrNumber item, std::chrono::milliseconds timeout, int64_t after) {
    std::unique_lock lock(mutex_);
    std::optional<Owner> owner;
    (void)changed_.wait_for(lock, clamp_timeout(timeout), [&] {
      if (error_) return true;
      const Member* const owned = std::visit([this](auto which) { return find_item(which); }, item);
      if (owned == nullptr || owned->since <= after) return false;
      // The worker may not have arrived in its own watch yet. Or another process has taken over its name, and would be
      // sent requests for items that it does not have.
      const auto worker = workers_.find(owned->value.substr(0, owned->value.find(' ')));
      if (worker == workers_.end() || worker->second.session != owned->session) return false;
      owner = Owner{.worker = worker->first, .address = worker->second.value, .token = owned->since};
      return true;
    });
    return owner;
  }

 private:
  using Members = std::map<std::string, Member, std::less<>>;

  [[nodiscard]] const Member* find_item(std::string_view name) const {
    const auto found = owners_.find(name);
    return found == owners_.end() ? nullptr : &found->second;
  }
  // The width of the names depends on how many shards the pool had at first.
  [[nodiscard]] const Member* find_item(uint32_t shard) const {
    const size_t width_max = fmt::formatted_size("{}", limits::kShardsMax - 1);
    for (std::string name = std::to_string(shard); name.size() <= width_max; name.insert(0, 1, '0')) {
      if (const Member* const found = find_item(name)) return found;
    }
    return nullptr;
  }
  void apply_change(const GroupChange& change, Members& known) {
    const std::lock_guard lock(mutex_);
    if (change.whole) known.clear();
    for (const Member& member : change.left) known.erase(member.name);
    for (const auto* members : {&change.joined, &change.changed}) {
      for (const Member& member : *members) known[member.name] = member;
    }
    changed_.notify_all();
  }

  std::mutex mutex_;
  std::condition_variable changed_;
  Members owners_;  // by item
  Members workers_;
  std::optional<Error> error_;
};

Router::Router(std::shared_ptr<State> state, GroupWatch owners, GroupWatch workers)
    : state_(std::move(state)), owners_(std::move(owners)), workers_(std::move(workers)) {}

std::optional<Router::Owner> Router::owner(const std::string& item) const {
  return wait_owner(item, {});
}

std::optional<Router::Owner> Router::wait_owner(const std::string& item, std::chrono::milliseconds timeout,
                                                int64_t after) const {
  return state_->wait(item, timeout, after);
}

std::optional<Router::Owner> Router::owner_of_shard(uint32_t shard) const {
  return wait_owner_of_shard(shard, {});
}

std::optional<Router::Owner> Router::wait_owner_of_shard(uint32_t shard, std::chrono::milliseconds timeout,
                                                         int64_t after) const {
  return state_->wait(shard, timeout, after);
}

std::optional<Error> Router::error() const {
  return state_->error();
}

Router Client::route(const std::string& pool) {
  const auto state = std::make_shared<Router::State>();
  const WatchGroupOptions options{.on_error = [state](const Error& error) { state->fail(error); }};
  const auto watch = [&](std::string group, GroupWatch::State::ChangeCallback told) {
    return GroupWatch(GroupWatch::State::start(io_, std::move(group), GroupWatch::State::Listener::kLibrary,
                                               std::move(told), options));
  };
  GroupWatch owners = watch(fmt::format("{}{}", kOwnershipKeyPrefix, pool),
                            [state](const GroupChange& change) { state->apply_owner_changes(change); });
  GroupWatch workers = watch(fmt::format("{}{}", pool, kWorkersSide),
                             [state](const GroupChange& change) { state->apply_worker_changes(change); });
  return {state, std::move(owners), std::move(workers)};
}

}  // namespace conclave::client
