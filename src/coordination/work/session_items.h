// Tracks the pool items and queue tasks that the attached sessions own. A client receives the full list after Attach,
// Serve or Consume, and incremental changes after that.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/key_strings.h"
#include "conclave/v1/session.pb.h"
#include "coordination/common/stream_registry.h"
#include "keyspace/common/digest.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class StateCheck;

// Returns the items or tasks of the pool or queue `name` that the session owns, with their values.
[[nodiscard]] std::vector<v1::OwnedItem> items_owned_by(const keyspace::View& view, SessionId session, ByteView name);

class SessionItems {
 public:
  SessionItems(SessionsBackend& backend, StreamRegistry& registry) : backend_(backend), registry_(registry) {}

  // Schedules sending the session's full list. The pool or queue `served_pool` is included even if its list is empty.
  void list(SessionId session, const std::string& served_pool = {});
  // Stops tracking an item that the session has released itself, so that no loss is reported.
  void forget(SessionId session, ByteView key);
  void forget(SessionId session);

  // Call on_event() and on_record() for each change of an entry, and then finish_entry(). For a very large entry, call
  // on_too_many_events() instead, which resends all lists.
  [[nodiscard]] bool needs_events() const { return !ownerships_.empty(); }
  void on_event(const keyspace::Version& event);
  void on_record(ByteView key);
  void finish_entry();
  void on_too_many_events();
  [[nodiscard]] bool has_work() const { return !pending_full_lists_.empty() || !sessions_to_check_.empty(); }
  // Sends the next scheduled list, or checks a batch of sessions for items.
  void work();
  void check_state(StateCheck& check) const;

 private:
  struct Ownership {
    SessionId session;
    int64_t token = 0;
    bool is_recalled = false;
  };
  struct Offer {
    SessionId session;
    LogIndex number;
  };
  class ItemMessages;
  using PendingUpdates =
      std::map<std::pair<SessionId, std::string>, ItemMessages>;  // by session and the name of the pool or queue
  void check_ownership(const keyspace::Key& changed, PendingUpdates& updates);
  void check_offer(const std::string& key, PendingUpdates& updates);
  void report_new_value(const std::string& key, PendingUpdates& updates);
  void send_items(SessionId session, const std::string& name, ItemMessages& messages, bool whole);

  SessionsBackend& backend_;
  StreamRegistry& registry_;
  std::unordered_map<SessionId, std::set<std::string, KeyLess>> keys_by_session_;  // the ownership keys of each session
  std::unordered_map<std::string, Ownership, keyspace::KeyHash, std::equal_to<>> ownerships_;  // by ownership key
  std::vector<const keyspace::Key*> changed_keys_;                                             // by the current entry
  std::vector<std::string> keys_with_new_values_;  // the ownership keys of items that were written again
  std::map<std::string, Offer, KeyLess> offers_;   // by the keys of their records
  std::vector<std::string> changed_offers_;
  std::vector<SessionId> sessions_to_check_;
  // sessions that await a full list, with the pools they just joined
  std::map<SessionId, std::set<std::string>> pending_full_lists_;
};

}  // namespace conclave::coordination
