// The events that calls can subscribe to.
#pragma once

#include <cstdint>
#include <map>
#include <utility>

namespace conclave::api {

// Those who hear of something, in the order they began to. One of them may leave while it is told.
template <class Listener>
class Listeners {
 public:
  void add(Listener& listener) {
    listener.place_ = ++last_;
    all_.emplace(last_, &listener);
  }
  // May not be among them.
  void remove(Listener& listener) { all_.erase(std::exchange(listener.place_, 0)); }
  [[nodiscard]] bool empty() const { return all_.empty(); }
  template <class Tell>
  void tell(Tell tell) {
    for (auto at = all_.begin(); at != all_.end();) {
      const uint64_t place = at->first;
      tell(*at->second);
      at = all_.upper_bound(place);
    }
  }

 private:
  std::map<uint64_t, Listener*> all_;
  uint64_t last_ = 0;
};

// Hears of changes of leader, role and term.
class RoleListener {
 public:
  virtual ~RoleListener() = default;
  virtual void on_role_changed() = 0;

 private:
  friend class Listeners<RoleListener>;
  uint64_t place_ = 0;
};

// Refers to the keyspace between turns, and must let go of it before the call returns: another takes its place.
class StateUser {
 public:
  virtual ~StateUser() = default;
  virtual void on_state_replaced() = 0;

 private:
  friend class Listeners<StateUser>;
  uint64_t place_ = 0;
};

// Hears that access control was enabled or that a right was taken away, before anything later is sent to a client.
class RulesListener {
 public:
  virtual ~RulesListener() = default;
  virtual void on_rules_changed() = 0;

 private:
  friend class Listeners<RulesListener>;
  uint64_t place_ = 0;
};

}  // namespace conclave::api
