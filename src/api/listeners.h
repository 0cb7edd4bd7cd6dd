// The events that calls can subscribe to.
#pragma once

#include <cstdint>
#include <map>
#include <utility>

namespace conclave::api {

// Notifies listeners in the order in which they were added. A listener may be removed during a notification.
template <class Listener>
class Listeners {
 public:
  void add(Listener& listener) {
    listener.place_ = ++last_;
    all_.emplace(last_, &listener);
  }
  // Does nothing if the listener is not registered.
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

// Is notified when the leader, this server's role or the term changes.
class RoleListener {
 public:
  virtual ~RoleListener() = default;
  virtual void on_role_changed() = 0;

 private:
  friend class Listeners<RoleListener>;
  uint64_t place_ = 0;
};

// Is notified before a snapshot replaces the keyspace, and must drop all references to the old one in the callback.
class StateUser {
 public:
  virtual ~StateUser() = default;
  virtual void on_state_replaced() = 0;

 private:
  friend class Listeners<StateUser>;
  uint64_t place_ = 0;
};

// Is notified when access control is enabled or a permission is revoked, before any later event is sent to a client.
class RulesListener {
 public:
  virtual ~RulesListener() = default;
  virtual void on_rules_changed() = 0;

 private:
  friend class Listeners<RulesListener>;
  uint64_t place_ = 0;
};

}  // namespace conclave::api
