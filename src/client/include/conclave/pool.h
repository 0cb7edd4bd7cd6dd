// A pool distributes items over workers, so that each item has one owner at a time. See Client::create_pool(),
// Client::serve() for workers, and Client::route() for finding an item's owner.
//
//   auto worker = client.serve("tenants", {.address = "10.0.0.7:80",
//                                          .assigned = [&](const WorkItem& item) { start(item.name, item.token); },
//                                          .wanted = [&](const WorkItem& item) { stop(item.name); return true; },
//                                          .lost = [&](const WorkItem& item) { stop(item.name); }});
#pragma once

#include <chrono>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "conclave/error.h"
#include "conclave/group.h"
#include "conclave/held.h"

namespace conclave::client {

struct WorkItem {
  std::string name{};
  int64_t token = 0;  // the fencing token, which grows with each owner
  std::string value{};
  bool is_large = false;  // The value exceeds 4 KiB and must be read separately.
  int64_t revision = 0;   // the mod revision of the value
};

// An item that is about to move to this worker. Its old owner still serves it, so there is no token yet.
struct Offer {
  std::string name{};
  int64_t number = 0;  // tells two offers of an item apart
  std::string value{};
  bool is_large = false;  // The value exceeds 4 KiB and must be read separately.
};

// Returns the key that exists while the item has an owner. Its create revision is the token, so a transaction can use
// the guard {.key = owner_key(pool, item), .create_revision = token}.
[[nodiscard]] std::string owner_key(const std::string& pool, const std::string& item);

struct WorkerOptions {
  std::string name{};     // no spaces; defaults to the host, the pid and four random letters
  std::string address{};  // published to routers
  uint32_t capacity = 4000;
  uint32_t weight = 1;  // the worker's relative share of the items, up to 1,000
  // How long a crashed or unreachable worker keeps its items.
  std::chrono::milliseconds ttl{10'000};

  // The callbacks run one at a time on a thread of this worker. While one blocks, token_of() stays current.
  std::function<void(const WorkItem& item)> assigned{};
  // Called when the cluster recalls an item. Return true if work on it has stopped, or return false and call
  // give_back() later.
  std::function<bool(const WorkItem& item)> wanted{};
  // Called when an item is no longer safely this worker's: the session has got into jeopardy or has ended. Stop the
  // work before returning. If the session recovers, the item is given back, and may be assigned again with a new token.
  std::function<void(const WorkItem& item)> lost{};
  // Receives human-readable status messages, such as why the worker is waiting.
  std::function<void(const std::string& text)> told{};
  // Called if access control refuses the user after a successful start, which ends the worker. It owns no item by then.
  std::function<void(const Error& error)> on_error{};
  // Called with the new value when an item's key was written again, also by this worker. The token stays the same.
  // Several writes may be reported as one.
  std::function<void(const WorkItem& item)> changed{};

  // Calls `lost` as soon as jeopardy begins. Turn this off only for work that pauses in an outage, by calling
  // token_of() before each step: `lost` may then come long after another worker has got the item.
  bool stop_in_jeopardy = true;

  // Loads an item before its old owner is asked to stop. Return true if that is done, or return false and call
  // prepared() later, which keeps a slow load from delaying the other callbacks. An item without an owner is assigned
  // without an offer. With this callback, drain() also lets the next owners prepare before it recalls an item.
  std::function<bool(const Offer& offer)> offered{};
  // Free what `offered` has loaded. Each offer is followed by either this or `assigned`, until the worker is destroyed.
  std::function<void(const Offer& offer)> withdrawn{};
};

// Serves a pool until it is destroyed, opening a new session whenever one is lost. Destroying it frees all items at
// once, so stop the work first, or call drain() for a graceful handover. It is move-only and thread-safe.
class [[nodiscard]] Worker {
 public:
  class State;
  Worker(Worker&& other) noexcept;
  Worker& operator=(Worker&& other) noexcept = delete;
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;
  // Waits for pending callbacks and for attempts to open a session, and then closes the session. Each attempt, and
  // the closing, blocks for the client's `request_timeout` at most.
  ~Worker();

  [[nodiscard]] const std::string& name() const;
  // Returns the item's token if it is safe to work on now. Returns nullopt if the item is not owned or the session is
  // in jeopardy.
  [[nodiscard]] std::optional<int64_t> token_of(const std::string& item) const;
  // Like token_of(), but waits for the item. A router may learn of an assignment before the worker does.
  [[nodiscard]] std::optional<int64_t> wait_token_of(const std::string& item, std::chrono::milliseconds timeout) const;
  [[nodiscard]] size_t items() const;
  // Returns the time before which the session cannot expire.
  [[nodiscard]] BootClock::time_point deadline() const;
  // Returns an item to the pool. Work on it must have stopped.
  void give_back(const std::string& item);
  // Does nothing if the item has been lost and assigned to this worker again, under another token.
  void give_back(const std::string& item, int64_t token);
  // Also tells operators why the work has failed. The first 256 bytes are kept.
  void give_back(const std::string& item, int64_t token, const std::string& error);
  // Answers an offer. With an error, the item stays with its owner. Does nothing if the offer has ended.
  void prepared(const Offer& offer, const std::string& error = {});
  void set_capacity(uint32_t capacity);
  // Stops accepting items and has all current ones recalled. Returns false if some remain after `timeout`.
  [[nodiscard]] bool drain(std::chrono::milliseconds timeout);
  // Like drain(), but leaves the pool for good, and has the items reserved for the next worker of the same name, for
  // `keep` (at most ten minutes). Calling it again only waits again.
  [[nodiscard]] bool leave_for_restart(std::chrono::milliseconds keep, std::chrono::milliseconds timeout);

 private:
  friend class Client;
  explicit Worker(std::shared_ptr<State> state);
  std::shared_ptr<State> state_;
};

// Caches the owner of each item. The cache may lag, so a former owner should refuse the request and the caller should
// retry. It is move-only and thread-safe.
class [[nodiscard]] Router {
 public:
  struct Owner {
    std::string worker{};
    std::string address{};
    int64_t token = 0;
  };
  class State;
  // Returns nullopt if the item currently has no owner.
  [[nodiscard]] std::optional<Owner> owner(const std::string& item) const;
  // Waits for an owner whose token is greater than `after`. Returns nullopt on a timeout.
  [[nodiscard]] std::optional<Owner> wait_owner(const std::string& item, std::chrono::milliseconds timeout,
                                                int64_t after = 0) const;
  // The same for a shard's number, however many leading zeros its name has.
  [[nodiscard]] std::optional<Owner> owner_of_shard(uint32_t shard) const;
  [[nodiscard]] std::optional<Owner> wait_owner_of_shard(uint32_t shard, std::chrono::milliseconds timeout,
                                                         int64_t after = 0) const;
  // Returns the error if the cluster refused to let this router watch the pool. The router then knows no owners, and
  // wait_owner() returns at once. Call Client::route() again after fixing the cause.
  [[nodiscard]] std::optional<Error> error() const;

 private:
  friend class Client;
  Router(std::shared_ptr<State> state, GroupWatch owners, GroupWatch workers);
  std::shared_ptr<State> state_;
  GroupWatch owners_;
  GroupWatch workers_;
};

// ---- For operators ----

struct PoolOptions {
  // The number of items to create, numbered from zero with equal width: 16 gives POOL/00 to POOL/15. With zero, the
  // application puts the item keys itself.
  uint32_t shards = 0;
  std::chrono::milliseconds delay{0};   // how long items stay unassigned after their worker's session expires
  std::chrono::milliseconds rejoin{0};  // how long a lost worker's items are reserved for one of the same name
  std::chrono::milliseconds prepare_timeout{0};  // how long a worker may prepare an item; zero stands for 30 seconds
  std::chrono::milliseconds start_wait{0};  // how long a pool without workers waits for more after the first has come
};

// Settings that are left empty stay as they are.
struct PoolChanges {
  std::optional<std::chrono::milliseconds> delay{};
  std::optional<std::chrono::milliseconds> rejoin{};
  std::optional<std::chrono::milliseconds> prepare_timeout{};
  std::optional<std::chrono::milliseconds> start_wait{};
};

struct PoolWorker {
  std::string name{};
  int64_t session = 0;
  int64_t items = 0;
  int64_t asked_back = 0;  // how many of the items are being recalled
  uint32_t capacity = 0;
  uint32_t weight = 1;
  bool is_drained = false;
  bool has_left = false;          // The worker has stopped serving but still owns items.
  bool lacks_permission = false;  // Its user may not serve the pool, so it gets nothing new.
  int64_t load = 0;               // the sum of the weights of its items
  bool is_away = false;           // Its connection has closed. It keeps its items until its session expires.
  std::chrono::milliseconds probation{
      0};  // It has come soon after crashes, and is the last choice for this much longer.
};
// A worker that fails its items or tasks, or does not give items back.
struct WorkerTrouble {
  std::string worker{};
  int64_t session = 0;
  int64_t count = 0;   // of the items or tasks
  std::string last{};  // the last of them
};
struct PoolDescription {
  std::string name{};
  bool ends = false;  // The pool is being deleted.
  std::chrono::milliseconds delay{0};
  std::chrono::milliseconds rejoin{0};
  int64_t items = 0;
  int64_t asked_back = 0;
  // Counts of unserved items by reason, such as NO_WORKERS or NO_ROOM (pool.proto).
  std::vector<std::pair<std::string, int64_t>> unserved{};
  std::vector<PoolWorker> workers{};
  std::vector<WorkerTrouble> set_aside{};  // They have failed three items in a row, and get only probes.
  std::vector<WorkerTrouble> late{};       // They were asked for items over a minute ago.
  uint32_t moves_per_minute = 0;           // zero if rebalancing is not paced
  int64_t weighted_items = 0;              // the number of items whose weight is not 1
  std::chrono::milliseconds prepare_timeout{0};  // zero stands for 30 seconds
  std::chrono::milliseconds start_wait{0};
  int64_t offered = 0;  // the number of items that their next owners are preparing
};
struct PoolItemStanding {
  std::string name{};
  std::string worker{};  // empty if the item is unassigned
  std::string reason{};  // why nobody serves the item; empty if somebody does
  std::string next{};    // the worker that will get the item next
  int64_t token = 0;
  std::chrono::milliseconds left{0};  // how much longer the item is kept unassigned
  bool is_late = false;               // The item was recalled over a minute ago and not given back.
  uint32_t weight = 1;
  std::string error{};  // with which a worker last gave it back, within an hour
  std::string offered_to{};  // the worker that is preparing it
};

}  // namespace conclave::client
