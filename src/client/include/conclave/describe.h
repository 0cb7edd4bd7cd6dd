// The types for inspecting and administering locks, elections and sessions. See Client::describe_lock() and the
// functions after it.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "conclave/election.h"

namespace conclave::client {

// ---- Locks ----

// Describes one holder or waiter of a lock.
struct LockClaim {
  std::string key{};  // the claim's key, under the lock's name
  int64_t token = 0;  // the key's create revision
  // The lease that the claim is attached to: a session id, an etcd client's lease, or zero.
  int64_t lease = 0;
  // True if a live session owns the claim. Only such a holder can be asked to release; an etcd client or an expired
  // session in its lock delay cannot.
  bool is_session = false;
  std::string note{};         // the holder's LockOptions::note
  std::string description{};  // the session's description
  std::chrono::milliseconds lock_delay{0};
  uint32_t at_once = 1;  // see LockOptions::at_once
};

struct LockDescription {
  std::string name{};
  std::optional<LockClaim> owner{};  // unset if the lock is free
  // The first 100 waiters, in order. list_locks() leaves this empty.
  std::vector<LockClaim> waiters{};
  int64_t waiting = 0;   // the total number of waiters
  int64_t revision = 0;  // the revision at which the lock was read
  // The first 100 holders, starting with the owner. list_locks() leaves this empty.
  std::vector<LockClaim> holders{};
  int64_t holding = 0;  // the number of holders; list_locks() counts at most 100
};

// Selects one page of a listing that is sorted by name.
struct ListOptions {
  std::string prefix{};  // lists only names with this prefix
  std::string after{};   // lists only later names; pass the previous page's `next`
  uint32_t count = 0;    // the page size, up to 1,000; zero means 100
};

struct LockPage {
  std::vector<LockDescription> locks{};
  std::optional<std::string> next{};  // the `after` value for the next page; unset on the last page
  bool is_partial = false;            // The user may not see everything, and the list has only what it may see.
};

// For Client::force_release() and Client::kill_session().
struct ForceReleaseOptions {
  // An explanation that is sent to the holder, of at most 256 bytes.
  std::string reason{};
  // Acts at once and skips lock delays, although the holder may still be working. Only fencing then protects the
  // resource.
  bool now = false;
  // How long to wait for the outcome. Zero means request_timeout, plus 120 s unless `now` is set. If it passes within
  // the holder's first TTL, the holder has only been asked.
  std::chrono::milliseconds timeout{0};
};

// ---- Elections ----

struct ElectionDescription {
  std::string name{};
  Leader leader{};  // its token is zero if there is no leader
  // The first 100 candidates, in election order. list_elections() leaves this empty.
  std::vector<Candidate> candidates{};
  int64_t waiting = 0;  // the total number of candidates; zero in list_elections()
  // The number of claims queued behind the leader, from etcd clients and from sessions that queued after them.
  int64_t claims_waiting = 0;
  bool values_hidden = false;  // The user may monitor the election but not read it, so all values are empty.
};

struct ElectionPage {
  std::vector<ElectionDescription> elections{};
  std::optional<std::string> next{};  // see LockPage::next
  bool is_partial = false;            // see LockPage::is_partial
};

// ---- Sessions ----

// A lock or election that a session holds or waits for.
struct SessionClaim {
  enum class Kind : uint8_t { kLock, kElection };
  std::string name{};
  Kind kind = Kind::kLock;
  int64_t token = 0;  // zero for a candidate that is not elected yet
  bool granted = false;
};

struct SessionDescription {
  int64_t session = 0;
  std::string description{};
  std::chrono::milliseconds ttl{0};
  // The time until expiry by the leader's clock. list_sessions() leaves this unset.
  std::optional<std::chrono::milliseconds> remaining{};
  uint64_t incarnation = 0;            // incremented each time the client reattaches the session
  std::vector<SessionClaim> claims{};  // at most 1,000; empty in list_sessions()
  std::string user{};                  // empty if it has none, or if the user was deleted
};

// Selects one page of a listing that is sorted by session id.
struct SessionListOptions {
  int64_t after = 0;   // lists only higher ids; pass the previous page's `next`
  uint32_t count = 0;  // the page size, up to 1,000; zero means 1,000
};

struct SessionPage {
  std::vector<SessionDescription> sessions{};
  std::optional<int64_t> next{};  // see LockPage::next
  bool is_partial = false;        // see LockPage::is_partial
};

}  // namespace conclave::client
