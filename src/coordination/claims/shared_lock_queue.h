// Determines the holders of shared locks and semaphores. Each claim states how many holders it allows (`at_once`). In
// token order, the i-th claim holds the lock if it and all earlier claims allow at least i holders. The holders are
// therefore the head of the queue and keep the lock until they release it. Exclusive claims and etcd's claims allow one
// holder.
//
// A queue is built only if its oldest claim allows several holders. It is loaded in batches and then kept up to date
// until it is empty.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/holder_limit.h"
#include "base/types.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class StateCheck;

// Returns the claim's value: empty for an exclusive lock, otherwise a zero byte followed by the decimal number.
[[nodiscard]] std::string encode_holder_limit(uint32_t at_once);
// Returns how many holders the claim allows. An election's claim allows one, whatever its value.
[[nodiscard]] uint32_t holder_limit_of(const keyspace::View& view, const keyspace::KeyValue& claim);

struct Holders {
  size_t count = 0;
  uint32_t lowest_limit = kUnlimitedHolders;  // of their holder limits
};
// The rule for all locks: returns whether the first claim behind the holders, which allows `limit`, holds the lock too.
[[nodiscard]] constexpr bool may_join(Holders holders, uint32_t limit) {
  return holders.count < std::min(holders.lowest_limit, limit);
}

// Returns up to `count` holders of the lock, oldest first, ignoring claims created after revision `last`.
[[nodiscard]] std::vector<keyspace::KeyValue> holders_of(const keyspace::View& view, ByteView name,
                                                         size_t count = SIZE_MAX, Revision last = Revision(INT64_MAX));

class SharedLockQueue {
 public:
  struct Claim {
    Revision create;
    std::string key;
    friend auto operator<=>(const Claim&, const Claim&) = default;
  };

  SharedLockQueue() = default;
  SharedLockQueue(const SharedLockQueue&) = delete;
  SharedLockQueue& operator=(const SharedLockQueue&) = delete;

  // Adds a claim or updates an existing one.
  void put(const Claim& claim, uint32_t at_once);
  void erase(const std::string& key);
  // Computes the holders, examining at most `count` claims. Returns true when all holders are known.
  bool compute_holders(size_t count);

  // ---- Valid after compute_holders() has returned true ----
  [[nodiscard]] bool holds(const Claim& claim) const;
  [[nodiscard]] size_t claims() const { return claims_.size(); }
  [[nodiscard]] size_t holders() const { return holder_count_; }
  [[nodiscard]] uint32_t lowest_holder_limit() const {
    return claim_counts_by_limit_.empty() ? kUnlimitedHolders : claim_counts_by_limit_.begin()->first;
  }
  // Returns claims that block the waiting `claim`: it cannot be granted while all of them exist.
  [[nodiscard]] std::vector<Claim> blockers(const Claim& claim, uint32_t at_once) const;
  void visit(const std::function<bool(const Claim& claim, bool holds)>& visit) const;
  // Returns the keys of the claims that have become holders since the last call.
  [[nodiscard]] std::vector<std::string> take_new_holders() { return std::exchange(new_holders_, {}); }
  void check_state(StateCheck& check, const std::string& name) const;

 private:
  using LimitByClaim = std::map<Claim, uint32_t>;
  using CountByLimit = std::map<uint32_t, size_t>;
  static void count(CountByLimit& counts, uint32_t number) { ++counts[number]; }
  static void decrement_count(CountByLimit& counts, uint32_t number);
  void reset_holders();

  LimitByClaim claims_;
  std::unordered_map<std::string, Revision> create_revisions_;  // the create revision of each claim's key
  LimitByClaim::iterator first_non_holder_ = claims_.end();     // the first claim that is not known to be a holder
  size_t holder_count_ = 0;
  CountByLimit claim_counts_by_limit_;   // counts all claims by their holder limit
  CountByLimit holder_counts_by_limit_;  // counts the holders by their holder limit
  std::vector<std::string> new_holders_;
};

// Caches the queues of the shared locks that this server has needed, by lock name.
class SharedLockQueues {
 public:
  // `claims_per_turn` limits the work on each queue in one turn of the event loop.
  explicit SharedLockQueues(size_t claims_per_turn) : claims_per_turn_(claims_per_turn) {}

  // Returns whether the claim holds the shared lock. While the queue is still loading it returns false, and
  // take_new_holders() reports the claim later.
  [[nodiscard]] bool holds(const keyspace::View& view, ByteView name, const SharedLockQueue::Claim& claim);
  // Returns null while the queue is still loading.
  [[nodiscard]] const SharedLockQueue* find(const keyspace::View& view, ByteView name);
  // Loads the whole queue immediately, however long it is.
  [[nodiscard]] const SharedLockQueue& load_now(const keyspace::View& view, ByteView name);

  // Updates the cached queue, if any, that the changed key belongs to.
  void on_event(const keyspace::View& view, ByteView key);
  // Continues loading queues, and returns the claims that have become holders since the last call.
  [[nodiscard]] std::vector<std::string> take_new_holders(const keyspace::View& view);
  [[nodiscard]] bool has_work() const { return !loading_locks_.empty(); }
  [[nodiscard]] bool empty() const { return locks_by_name_.empty(); }
  // Drops all queues. They are reloaded on demand.
  void clear();
  void check_state(StateCheck& check) const;

 private:
  struct LockState {
    SharedLockQueue queue;
    std::string next_key_to_load;  // the next key to load; empty once all are loaded
    bool is_loaded = false;
  };
  struct Hash {
    using is_transparent = void;
    size_t operator()(std::string_view name) const { return std::hash<std::string_view>()(name); }
  };
  [[nodiscard]] LockState& find_or_create(ByteView name);
  void step(const keyspace::View& view, const std::string& name, LockState& state);

  const size_t claims_per_turn_;
  std::unordered_map<std::string, LockState, Hash, std::equal_to<>> locks_by_name_;
  std::set<std::string> loading_locks_;
};

}  // namespace conclave::coordination
