// The limits of sessions and primitives, and of the work that one turn of the event loop does for them.
#pragma once

#include <cstddef>
#include <string_view>

namespace conclave::coordination {

struct CoordinatorOptions {
  size_t sessions_per_stream_max = 16'384;
  // Limits a session's operations in flight. A correct client never exceeds kSessionDedupWindow.
  size_t operations_per_session_max = 64;
  // The command that expires a session can apply the lock delays of no more claims than this (claims/session_end.cc).
  size_t claims_per_session_max = 4000;
  // Renewals beyond this limit wait here, so that the replica does not refuse them.
  size_t keep_alives_in_flight_max = 16'384;
  // Limits the keys scanned per turn of the event loop when loading a session's claims or a shared lock's queue.
  size_t lease_keys_per_turn = 256;
  // Limits the claims rechecked per turn after an entry with more than events_per_entry_max events.
  size_t rechecks_per_turn = 256;
  size_t events_per_entry_max = 4096;
  // Pools and queues have a higher limit, because a single expired worker can release thousands of items.
  size_t pool_events_per_entry_max = 65'536;
  size_t pool_keys_per_turn = 256;
  // A lagging server redirects sessions at this rate, because each one costs the receiving server an attachment.
  size_t redirects_per_second = 2000;
  // A session that sends more is told that it would be faster at the leader.
  double busy_operations_per_second = 250;
  // Names the zone whose rules the leader uses for a schedule's zone. The simulator gives its servers different ones.
  std::string_view (*rules_of_zone)(std::string_view zone) = [](std::string_view zone) { return zone; };
};

}  // namespace conclave::coordination
