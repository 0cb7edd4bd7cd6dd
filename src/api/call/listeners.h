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
    listener.listener_id_ = ++last_id_;
    listeners_by_id_.emplace(last_id_, &listener);
  }
  // Does nothing if the listener is not registered.
  void remove(Listener& listener) { listeners_by_id_.erase(std::exchange(listener.listener_id_, 0)); }
  [[nodiscard]] bool empty() const { return listeners_by_id_.empty(); }
  template <class Notify>
  void notify(Notify notify) {
    for (auto at = listeners_by_id_.begin(); at != listeners_by_id_.end();) {
      const uint64_t listener_id = at->first;
      notify(*at->second);
      at = listeners_by_id_.upper_bound(listener_id);
    }
  }

 private:
  std::map<uint64_t, Listener*> listeners_by_id_;
  uint64_t last_id_ = 0;
};

// Is notified when the leader, this server's role or the term changes.
class RoleListener {
 public:
  virtual ~RoleListener() = default;
  virtual void on_role_changed() = 0;

 private:
  friend class Listeners<RoleListener>;
  uint64_t listener_id_ = 0;
};

// Is notified in each turn while this server is stalled (node::Replica::is_stalled).
class StallListener {
 public:
  virtual ~StallListener() = default;
  virtual void on_stalled() = 0;

 private:
  friend class Listeners<StallListener>;
  uint64_t listener_id_ = 0;
};

// Is notified before a snapshot replaces the keyspace, and must drop all references to the old one in the callback.
class KeyspaceListener {
 public:
  virtual ~KeyspaceListener() = default;
  virtual void before_state_replaced() = 0;

 private:
  friend class Listeners<KeyspaceListener>;
  uint64_t listener_id_ = 0;
};

// Is notified when access control is enabled or a permission is revoked, before any later event is sent to a client.
class RulesListener {
 public:
  virtual ~RulesListener() = default;
  virtual void on_rules_changed() = 0;
  // Called a moment after a user or a key may have got into another namespace.
  virtual void on_namespaces_changed() {}

 private:
  friend class Listeners<RulesListener>;
  uint64_t listener_id_ = 0;
};

}  // namespace conclave::api
