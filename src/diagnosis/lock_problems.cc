#include "diagnosis/lock_problems.h"

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include <fmt/format.h>

#include "diagnosis/descriptions.h"
#include "text/quoting.h"
#include "text/short_duration.h"

namespace conclave::diagnosis {
namespace {

// The locks are read at different moments, and the threads of one session can hold one lock and wait for another. Both
// make cycles that go away by themselves.
constexpr int64_t kDeadlockWaitMsMin = 2000;
constexpr size_t kLocksOfCycleShownMax = 4;

// The holder of each lock waits for the next lock, and that of the last for the first.
struct Step {
  size_t lock = 0;
  int64_t holder = 0;
};
using Cycle = std::vector<Step>;

// A depth-first search that visits each lock and each lease once.
class CycleSearch {
 public:
  explicit CycleSearch(const std::vector<ContendedLock>& locks) : locks_(locks), is_visited_(locks.size()) {
    for (size_t lock = 0; lock < locks.size(); ++lock) {
      for (const int64_t lease : locks[lock].blocked) waits_of_lease_[lease].push_back(lock);
    }
  }

  std::vector<Cycle> run() {
    for (size_t lock = 0; lock < locks_.size(); ++lock) visit_lock(lock);
    return std::move(cycles_);
  }

 private:
  void visit_lock(size_t lock) {
    if (is_visited_[lock]) return close_cycle(std::ranges::find(path_, lock, &Step::lock), {});
    is_visited_[lock] = true;
    for (const int64_t holder : locks_[lock].holders) {
      const auto waits = waits_of_lease_.find(holder);
      if (waits == waits_of_lease_.end()) continue;
      if (!visited_leases_.insert(holder).second) {
        // A lease on the path that also holds this lock closes a cycle, which begins with the lock that it waits for.
        const auto earlier = std::ranges::find(path_, holder, &Step::holder);
        if (earlier != path_.end()) close_cycle(earlier + 1, {{.lock = lock, .holder = holder}});
        continue;
      }
      path_.push_back({.lock = lock, .holder = holder});
      for (const size_t next : waits->second) visit_lock(next);
      path_.pop_back();
    }
  }

  // Each lock is reported in one deadlock only.
  void close_cycle(Cycle::const_iterator first, const Cycle& rest) {
    Cycle cycle(first, path_.cend());
    cycle.insert(cycle.end(), rest.begin(), rest.end());
    if (cycle.size() < 2 || std::ranges::any_of(cycle, [&](const Step& step) { return reported_.contains(step.lock); }))
      return;
    for (const Step& step : cycle) reported_.insert(step.lock);
    cycles_.push_back(std::move(cycle));
  }

  const std::vector<ContendedLock>& locks_;
  std::vector<bool> is_visited_;
  std::map<int64_t, std::vector<size_t>> waits_of_lease_;
  std::set<int64_t> visited_leases_;
  std::set<size_t> reported_;
  Cycle path_;
  std::vector<Cycle> cycles_;
};

std::string break_command(const ContendedLock& lock) {
  return fmt::format("`conclave locks break --token {} {}`", lock.owner.token(), quote_final_argument(lock.name));
}

std::string advice_on_long_wait(const ContendedLock& lock) {
  // A break would end the lease of a healthy server.
  if (lock.owner.carries_value() && !lock.owner.is_session())
    return "The holder's key has a value, so it may register a service or lead an election. Give the lock a name of "
           "its own.";
  return fmt::format(
      "If it is not a standby, and the holder hangs: {}.{}", break_command(lock),
      lock.owner.is_session() || lock.owner.is_delayed()
          ? ""
          : " Services that register with empty values look the same, and a break would end a healthy one's lease.");
}

Problem deadlock_problem(const std::vector<ContendedLock>& locks, const Cycle& cycle) {
  std::string text = "probable deadlock:";
  for (size_t i = 0; i < std::min(cycle.size(), kLocksOfCycleShownMax); ++i) {
    const ContendedLock& lock = locks[cycle[i].lock];
    const std::string holder = lock.owner.lease() == cycle[i].holder
                                   ? describe_claim_client(lock.owner)
                                   : fmt::format("session {:x}", static_cast<uint64_t>(cycle[i].holder));
    text += fmt::format("{} {} holds '{}' and waits for '{}'", i == 0 ? "" : ";", holder, lock.name,
                        locks[cycle[(i + 1) % cycle.size()].lock].name);
  }
  if (cycle.size() > kLocksOfCycleShownMax) text += fmt::format("; {} locks in all", cycle.size());
  // The remedy breaks the owner's claim, which helps only if that claim is part of the cycle.
  const auto breakable =
      std::ranges::find_if(cycle, [&](const Step& step) { return locks[step.lock].owner.lease() == step.holder; });
  const ContendedLock& subject = locks[(breakable == cycle.end() ? cycle.front() : *breakable).lock];
  const std::string command = breakable == cycle.end()
                                  ? fmt::format("`conclave sessions kill {:x}`", static_cast<uint64_t>(cycle[0].holder))
                                  : break_command(subject);
  return make_problem(
      {.kind = "lock", .name = subject.name}, kWarning, "deadlock", std::move(text),
      fmt::format("Unless they are each other's standby: {}. To avoid it, take all locks in one call.", command));
}

}  // namespace

ContendedLock::ContendedLock(const v1::LockDescription& lock) : name(lock.name()), owner(lock.owner()) {
  for (const v1::LockClaim& holder : lock.holders()) holders.push_back(holder.lease());
  // Behind a key without a value, such as a lock's claim, a key with one is a candidate that is held up.
  const auto is_registered = [this](const v1::LockClaim& key) { return key.carries_value() && owner.carries_value(); };
  for (const v1::LockClaim& waiter : lock.waiters()) {
    if (is_registered(waiter)) continue;
    longest_wait_ms = std::max(longest_wait_ms, waiter.age_ms());
    // Among claims that can share the lock, any one holder that leaves may let the waiter in.
    const bool needs_all_to_leave = waiter.at_once() <= 1 || owner.at_once() <= 1;
    if (needs_all_to_leave && waiter.age_ms() >= kDeadlockWaitMsMin) blocked.push_back(waiter.lease());
  }
  is_registry = !lock.waiters().empty() && std::ranges::all_of(lock.waiters(), is_registered);
}

Problems lock_problems(const std::vector<ContendedLock>& locks, int64_t long_wait_ms) {
  Problems problems;
  std::vector<bool> is_deadlocked(locks.size());
  for (const Cycle& cycle : CycleSearch(locks).run()) {
    problems.push_back(deadlock_problem(locks, cycle));
    for (const Step& step : cycle) is_deadlocked[step.lock] = true;
  }
  for (size_t i = 0; i < locks.size(); ++i) {
    const ContendedLock& lock = locks[i];
    // A key that never expires is a fault in a registry or an election too.
    if (lock.is_registry && lock.owner.lease() != 0) continue;
    if (is_resumed_leader(lock.owner) && lock.longest_wait_ms < long_wait_ms) continue;
    if (is_foreign(lock.owner)) {
      problems.push_back(make_problem({.kind = "lock", .name = lock.name}, kWarning, "lock_blocked",
                                      describe_foreign_key(lock.name, lock.owner), advice_on_foreign_key(lock.owner)));
      continue;
    }
    if (is_deadlocked[i] || lock.longest_wait_ms < long_wait_ms) continue;
    problems.push_back(make_problem(
        {.kind = "lock", .name = lock.name}, kWarning, "long_wait",
        fmt::format("a client has waited {} for the lock '{}', which is held by {}{}",
                    format_short_duration(lock.longest_wait_ms), lock.name, describe_claim_client(lock.owner),
                    lock.owner.note().empty() ? "" : fmt::format(" ({})", lock.owner.note())),
        advice_on_long_wait(lock)));
  }
  return problems;
}

}  // namespace conclave::diagnosis
