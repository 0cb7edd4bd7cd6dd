#include "net/loop/loop.h"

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
#include "net/loop/timer_heap.h"

namespace conclave::net {
namespace {

// This is enough for one turn to serve every busy connection, and small enough that timers are checked every few
// milliseconds.
constexpr size_t kCompletionsPerTurnMax = 512;
constexpr Duration kSleepMax = std::chrono::seconds(60);

// ---- Low-priority work ----
// While the loop is busy, low-priority work gets 1/N of its time, where N is this constant.
constexpr int64_t kLowPriorityShareDivisor = 4;
// The limit on both the saved and the overdrawn time credit.
constexpr Duration kLowPriorityCreditMax = std::chrono::milliseconds(1);
// An idle loop runs low-priority work in slices of this length, which bounds the delay for a new request.
constexpr Duration kLowPrioritySlice = std::chrono::microseconds(250);
// The loop still counts as busy for this long after normal work, to cover the gap before a client's next request.
constexpr Duration kBusyHoldTime = std::chrono::milliseconds(2);

}  // namespace

struct Loop::Implementation {
  explicit Implementation(env::Clock& from) : clock(from) {}

  env::Clock& clock;
  // Only one thread runs the context. Other threads only post to it.
  asio::io_context context{1};
  asio::executor_work_guard<asio::io_context::executor_type> work{context.get_executor()};
  TimerHeap timers;
  std::vector<std::function<void(Instant)>> turn_end_callbacks;
  std::vector<std::move_only_function<void()>> one_shot_calls;
  std::vector<std::move_only_function<void()>> running_one_shot_calls;  // a reusable buffer for the current turn
  std::function<Instant()> deadline;
  bool in_turn = false;
  bool had_normal_work = false;  // This turn has handled normal-priority work.
  std::deque<std::move_only_function<void()>> low_priority_queue;
  Duration low_priority_credit{};  // the time that low-priority work may still use
  Instant credit_updated_at{};     // when the credit was last updated
  Instant busy_until{};
  [[nodiscard]] Instant next_low_priority_time(Instant now);
  std::atomic<bool> stopping{false};

  std::mutex mutex;
  std::vector<std::move_only_function<void()>> posted_work;  // guarded by the mutex
  bool is_asleep = false;  // guarded by mutex; if true, the next post() must wake the loop
  std::vector<std::move_only_function<void()>> running_posted_work;  // a reusable buffer for the current turn
};

// Returns when the next low-priority call may start.
Instant Loop::Implementation::next_low_priority_time(Instant now) {
  low_priority_credit =
      std::min(low_priority_credit + (now - credit_updated_at) / kLowPriorityShareDivisor, kLowPriorityCreditMax);
  credit_updated_at = now;
  if (low_priority_credit > Duration::zero() || busy_until <= now) return now;
  return std::min(now + (Duration(1) - low_priority_credit) * kLowPriorityShareDivisor, busy_until);
}

Loop::Loop(env::Clock& clock) : implementation_(std::make_unique<Implementation>(clock)), now_(clock.now()) {}

Loop::~Loop() = default;

asio::io_context& Loop::context() {
  return implementation_->context;
}

void Loop::enter() {
  implementation_->had_normal_work = true;
  enter_low_priority();
}

void Loop::enter_low_priority() {
  if (implementation_->in_turn) return;
  implementation_->in_turn = true;
  now_ = implementation_->clock.now();
}

void Loop::post_low_priority(std::move_only_function<void()> call) {
  implementation_->low_priority_queue.push_back(std::move(call));
}

void Loop::post(std::move_only_function<void()> work) {
  Implementation& self = *implementation_;
  bool wake = false;
  {
    const std::lock_guard lock(self.mutex);
    self.posted_work.push_back(std::move(work));
    wake = std::exchange(self.is_asleep, false);
  }
  if (wake) asio::post(self.context, [this] { enter(); });
}

void Loop::at_turn_end(std::move_only_function<void()> call) {
  implementation_->one_shot_calls.push_back(std::move(call));
}

void Loop::add_turn_end_callback(std::function<void(Instant now)> end) {
  implementation_->turn_end_callbacks.push_back(std::move(end));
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
  if (!self.one_shot_calls.empty()) return;
  Instant until = self.timers.next();
  if (self.deadline) until = std::min(until, self.deadline());
  const Instant now = self.clock.now();
  if (!self.low_priority_queue.empty()) until = std::min(until, self.next_low_priority_time(now));
  if (until <= now) return;
  {
    const std::lock_guard lock(self.mutex);
    if (!self.posted_work.empty() || self.stopping.load(std::memory_order_relaxed)) return;
    self.is_asleep = true;
  }
  const Duration sleep = until == kNever ? kSleepMax : std::min(until - now, kSleepMax);
  self.context.run_one_for(sleep);
  // A handler that has woken the loop has read the clock before it ran.
  time_asleep_ += (self.in_turn ? now_ : self.clock.now()) - now;
  const std::lock_guard lock(self.mutex);
  self.is_asleep = false;
}

// This runs before the end-of-turn callbacks, so its output is flushed in the same turn.
void Loop::run_low_priority() {
  Implementation& self = *implementation_;
  Instant now = self.clock.now();
  if (std::exchange(self.had_normal_work, false)) self.busy_until = now + kBusyHoldTime;
  if (self.low_priority_queue.empty()) return;
  const Instant end = now + kLowPrioritySlice;
  while (!self.low_priority_queue.empty() && now < end && self.next_low_priority_time(now) <= now) {
    auto call = std::move(self.low_priority_queue.front());
    self.low_priority_queue.pop_front();
    call();
    const Instant after = self.clock.now();
    self.low_priority_credit = std::max(self.low_priority_credit - (after - now), -kLowPriorityCreditMax);
    now = after;
  }
}

void Loop::turn() {
  Implementation& self = *implementation_;
  enter_low_priority();
  // Timers and posts that are added here wait for the next turn, so that this turn always ends.
  for (size_t due = self.timers.size(); due > 0 && self.timers.next() <= now_; --due) self.timers.take()();
  {
    const std::lock_guard lock(self.mutex);
    std::swap(self.posted_work, self.running_posted_work);
  }
  self.had_normal_work |= !self.running_posted_work.empty();
  for (auto& work : self.running_posted_work) work();
  self.running_posted_work.clear();
  run_low_priority();
  now_ = self.clock.now();
  for (size_t i = 0; i < self.turn_end_callbacks.size(); ++i) self.turn_end_callbacks[i](now_);
  std::swap(self.one_shot_calls, self.running_one_shot_calls);
  for (auto& call : self.running_one_shot_calls) call();
  self.running_one_shot_calls.clear();
}

void Loop::stop() {
  Implementation& self = *implementation_;
  self.stopping.store(true, std::memory_order_release);
  post([] {});
}

}  // namespace conclave::net
