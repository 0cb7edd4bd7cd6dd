// Pools: work that is spread over workers, each item of which has exactly one at a time. See Client::serve() for
// workers, Client::route() for who looks for the owner of an item, and Client::create_pool().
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
  int64_t token = 0;  // grows with each owner: what fences the writes of earlier ones
  std::string value{};
  bool is_large = false;  // the value has more than 4 KiB, and is to be read
};

// The key that stands exactly as long as somebody owns the item. Its create revision is the token, so this guards a
// transaction: {.key = owner_key(pool, item), .create_revision = token}.
[[nodiscard]] std::string owner_key(const std::string& pool, const std::string& item);

struct WorkerOptions {
  std::string name{};     // empty: host, pid and four letters; no blanks
  std::string address{};  // for who looks for the owner of an item
  uint32_t capacity = 4000;
  uint32_t weight = 1;  // up to 1,000: so many times as many items as others
  // How long items stay with a worker that is gone without a word.
  std::chrono::milliseconds ttl{10'000};

  // On a thread of the worker's own, one after the other.
  std::function<void(const WorkItem& item)> assigned{};
  // Somebody else is to have it. True: the work on it has ended, and it is given back. False: give_back() follows.
  std::function<bool(const WorkItem& item)> wanted{};
  // It is not owned any more, and was not given back: the session has ended.
  std::function<void(const WorkItem& item)> lost{};
  // For people: what it waits for, and why it has nothing.
  std::function<void(const std::string& text)> told{};
  // Called when the worker ends after a successful start because the cluster refuses its user. It owns nothing by then.
  std::function<void(const Error& error)> on_error{};
};

// Serves a pool for as long as it lives, with sessions of its own: where one is lost, with the next. At its end all
// that it has is free at once, so the work must have ended; drain() first to hand over gently. Move-only; any thread
// may ask.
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
  // The token of an item that may be worked on now, by the clock at this call; nothing: it is not owned, or its session
  // could not be renewed in time.
  [[nodiscard]] std::optional<int64_t> token_of(const std::string& item) const;
  // The same, and waits for it: who looks for the owner of an item may hear of this one before it does itself.
  [[nodiscard]] std::optional<int64_t> wait_token_of(const std::string& item, std::chrono::milliseconds timeout) const;
  [[nodiscard]] size_t items() const;
  // Until then the session stands, by this clock.
  [[nodiscard]] BootClock::time_point deadline() const;
  // The work on it has ended.
  void give_back(const std::string& item);
  void set_capacity(uint32_t capacity);
  // Is given nothing more, and is asked for all it has. False: it has some of it still after that time.
  [[nodiscard]] bool drain(std::chrono::milliseconds timeout);

 private:
  friend class Client;
  explicit Worker(std::shared_ptr<State> state);
  std::shared_ptr<State> state_;
};

// Tells the owner of each item, as this client has heard last: a request that reaches an earlier owner is refused
// there, and asked again. Move-only; any thread may ask.
class [[nodiscard]] Router {
 public:
  struct Owner {
    std::string worker{};
    std::string address{};
    int64_t token = 0;
  };
  class State;
  // Nothing: nobody, for the moment.
  [[nodiscard]] std::optional<Owner> owner(const std::string& item) const;
  // Waits for one whose token is above this. Nothing: there was none in that time.
  [[nodiscard]] std::optional<Owner> wait_owner(const std::string& item, std::chrono::milliseconds timeout,
                                                int64_t after = 0) const;
  // The reason why the cluster refused to let it follow the pool, if it did. From then on it names no owner, and
  // wait_owner() returns at once. Call Client::route() again when the cause is removed.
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
  // So many items are made with it, POOL/000 and so on; zero: none, they are keys that somebody puts.
  uint32_t shards = 0;
  std::chrono::milliseconds delay{0};   // items stay free for so long after their worker's session expired
  std::chrono::milliseconds rejoin{0};  // and are kept for a worker of the same name
};

struct PoolWorker {
  std::string name{};
  int64_t session = 0;
  int64_t items = 0;
  int64_t asked_back = 0;  // of these
  uint32_t capacity = 0;
  uint32_t weight = 1;
  bool is_drained = false;
  bool has_left = false;  // serves no more, and has items still
};
struct PoolDescription {
  std::string name{};
  bool ends = false;  // it is being deleted
  std::chrono::milliseconds delay{0};
  std::chrono::milliseconds rejoin{0};
  int64_t items = 0;
  int64_t asked_back = 0;
  std::vector<std::pair<std::string, int64_t>> unserved{};  // by reason, as pool.proto has it: NO_WORKERS, NO_ROOM
  std::vector<PoolWorker> workers{};
};
struct PoolItemStanding {
  std::string name{};
  std::string worker{};  // empty: it has none,
  std::string reason{};  // and that is why
  std::string next{};    // who is to have it
  int64_t token = 0;
  std::chrono::milliseconds left{0};  // of a time for which it is kept free
  bool is_late = false;               // asked back, and not given for a minute
};

}  // namespace conclave::client
