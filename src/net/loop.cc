#include "net/loop.h"

#include <algorithm>
#include <atomic>
#include <deque>
#include <mutex>
#include <utility>
#include <vector>

#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>
#include <asio/post.hpp>

#include "base/assert.h"
#include "net/timer_heap.h"

namespace conclave::net {
namespace {

// This is enough for one turn to serve every busy connection, and small enough that timers are checked every few
// milliseconds.
constexpr size_t kCompletionsPerTurnMax = 512;
constexpr Duration kSleepMax = std::chrono::seconds(60);

// ---- Low-priority work ----
// While the loop is busy, low-priority work gets one part in this many of its time.
constexpr int64_t kLeisureParts = 4;
// The limit on both the saved and the overdrawn time credit.
constexpr Duration kLeisureMax = std::chrono::milliseconds(1);
// An idle loop runs low-priority work in slices of this length, which bounds the delay for a new request.
constexpr Duration kLeisureTurn = std::chrono::microseconds(250);
// The loop still counts as busy for this long after normal work, to cover the gap before a client's next request.
constexpr Duration kOthersPatience = std::chrono::milliseconds(2);

}  // namespace

struct Loop::Implementation {
  explicit Implementation(env::Clock& from) : clock(from) {}

  env::Clock& clock;
  // Only one thread runs the context. Other threads only post to it.
  asio::io_context context{1};
  asio::executor_work_guard<asio::io_context::executor_type> work{context.get_executor()};
  TimerHeap timers;
  std::vector<std::function<void(Instant)>> ends;
  std::vector<std::move_only_function<void()>> last_calls;
  std::vector<std::move_only_function<void()>> last_calls_taken;  // a reusable buffer for the current turn
  std::function<Instant()> deadline;
  bool in_turn = false;
  bool others_asked = false;  // This turn has handled normal-priority work.
  std::deque<std::move_only_function<void()>> leisure;
  Duration leisure_left{};  // the time that low-priority work may still use
  Instant leisure_since{};  // when the credit was last updated
  Instant others_until{};
  [[nodiscard]] Instant leisure_next(Instant now);
  std::atomic<bool> stopping{false};

  std::mutex mutex;
  std::vector<std::move_only_function<void()>> posted;  // guarded by the mutex
  bool asleep = false;                                  // guarded by mutex; if true, the next post() must wake the loop
  std::vector<std::move_only_function<void()>> taken;   // a reusable buffer for the current turn
};

// Returns when the next low-priority call may start.
Instant Loop::Implementation::leisure_next(Instant now) {
  leisure_left = std::min(leisure_left + (now - leisure_since) / kLeisureParts, kLeisureMax);
  leisure_since = now;
  if (leisure_left > Duration::zero() || others_until <= now) return now;
  return std::min(now + (Duration(1) - leisure_left) * kLeisureParts, others_until);
}

Loop::Loop(env::Clock& clock) : implementation_(std::make_unique<Implementation>(clock)), now_(clock.now()) {}

Loop::~Loop() = default;

asio::io_context& Loop::context() {
  return implementation_->context;
}

void Loop::enter() {
  implementation_->others_asked = true;
  enter_at_leisure();
}

void Loop::enter_at_leisure() {
  if (implementation_->in_turn) return;
  implementation_->in_turn = true;
  now_ = implementation_->clock.now();
}

void Loop::at_leisure(std::move_only_function<void()> call) {
  implementation_->leisure.push_back(std::move(call));
}

void Loop::post(std::move_only_function<void()> work) {
  Implementation& self = *implementation_;
  bool wake = false;
  {
    const std::lock_guard lock(self.mutex);
    self.posted.push_back(std::move(work));
    wake = std::exchange(self.asleep, false);
  }
  if (wake) asio::post(self.context, [this] { enter(); });
}

void Loop::at_turn_end(std::move_only_function<void()> call) {
  implementation_->last_calls.push_back(std::move(call));
}

void Loop::add_turn_end(std::function<void(Instant now)> end) {
  implementation_->ends.push_back(std::move(end));
}

void Loop::set_deadline(std::function<Instant()> deadline) {
  implementation_->deadline = std::move(deadline);
}

TimerId Loop::call_at(Instant at, std::move_only_function<void()> call) {
  return implementation_->timers.add(at, std::move(call));
}

void Loop::cancel(TimerId timer) {
  if (timer != 0) implementation_->timers.cancel(timer);
}

void Loop::run() {
  Implementation& self = *implementation_;
  self.context.restart();
  while (!self.stopping.load(std::memory_order_acquire)) {
    wait();
    size_t completions = 0;
    while (completions < kCompletionsPerTurnMax && self.context.poll_one() != 0) ++completions;
    turn();
  }
  self.stopping.store(false, std::memory_order_relaxed);
}

void Loop::wait() {
  Implementation& self = *implementation_;
  self.in_turn = false;
  if (!self.last_calls.empty()) return;
  Instant until = self.timers.next();
  if (self.deadline) until = std::min(until, self.deadline());
  const Instant now = self.clock.now();
  if (!self.leisure.empty()) until = std::min(until, self.leisure_next(now));
  if (until <= now) return;
  {
    const std::lock_guard lock(self.mutex);
    if (!self.posted.empty() || self.stopping.load(std::memory_order_relaxed)) return;
    self.asleep = true;
  }
  const Duration sleep = until == kNever ? kSleepMax : std::min(until - now, kSleepMax);
  self.context.run_one_for(sleep);
  const std::lock_guard lock(self.mutex);
  self.asleep = false;
}

// This runs before the end-of-turn callbacks, so its output is flushed in the same turn.
void Loop::run_leisure() {
  Implementation& self = *implementation_;
  Instant now = self.clock.now();
  if (std::exchange(self.others_asked, false)) self.others_until = now + kOthersPatience;
  if (self.leisure.empty()) return;
  const Instant end = now + kLeisureTurn;
  while (!self.leisure.empty() && now < end && self.leisure_next(now) <= now) {
    auto call = std::move(self.leisure.front());
    self.leisure.pop_front();
    call();
    const Instant after = self.clock.now();
    self.leisure_left = std::max(self.leisure_left - (after - now), -kLeisureMax);
    now = after;
  }
}

void Loop::turn() {
  Implementation& self = *implementation_;
  enter_at_leisure();
  // Timers and posts that are added here wait for the next turn, so that this turn always ends.
  for (size_t due = self.timers.size(); due > 0 && self.timers.next() <= now_; --due) self.timers.take()();
  {
    const std::lock_guard lock(self.mutex);
    std::swap(self.posted, self.taken);
  }
  self.others_asked |= !self.taken.empty();
  for (auto& work : self.taken) work();
  self.taken.clear();
  run_leisure();
  now_ = self.clock.now();
  for (size_t i = 0; i < self.ends.size(); ++i) self.ends[i](now_);
  std::swap(self.last_calls, self.last_calls_taken);
  for (auto& call : self.last_calls_taken) call();
  self.last_calls_taken.clear();
}

void Loop::stop() {
  Implementation& self = *implementation_;
  self.stopping.store(true, std::memory_order_release);
  post([] {});
}

}  // namespace conclave::net
