// The discrete-event scheduler, which owns simulated time. Events are ordered by time and then by scheduling order, so
// runs are deterministic.
//
// A Gate ties events to one node's process. They are dropped when the process ends and deferred while it is frozen.
#pragma once

#include <cstddef>
#include <cstdint>
#include <new>
#include <type_traits>
#include <utility>
#include <vector>

#include "base/time.h"

namespace conclave::sim {

// A move-only function without arguments. Captures of up to 48 bytes are stored inline, so most events do not allocate.
class Callback {
 public:
  Callback() = default;
  template <class F>
    requires(!std::is_same_v<std::remove_cvref_t<F>, Callback> && std::is_invocable_v<F&>)
  Callback(F&& function) {  // NOLINT(bugprone-forwarding-reference-overload,google-explicit-constructor): for lambdas
    using Function = std::remove_cvref_t<F>;
    if constexpr (sizeof(Function) <= kInlineBytes && alignof(Function) <= alignof(void*) &&
                  std::is_nothrow_move_constructible_v<Function>) {
      ::new (static_cast<void*>(storage_)) Function(std::forward<F>(function));
      operations_ = &kInlineOperations<Function>;
    } else {
      ::new (static_cast<void*>(storage_)) Function*(new Function(std::forward<F>(function)));
      operations_ = &kHeapOperations<Function>;
    }
  }
  Callback(Callback&& other) noexcept : operations_(other.operations_) {
    if (operations_ != nullptr) operations_->move(storage_, other.storage_);
    other.operations_ = nullptr;
  }
  Callback& operator=(Callback&& other) noexcept {
    if (this != &other) {
      reset();
      operations_ = other.operations_;
      if (operations_ != nullptr) operations_->move(storage_, other.storage_);
      other.operations_ = nullptr;
    }
    return *this;
  }
  Callback(const Callback&) = delete;
  Callback& operator=(const Callback&) = delete;
  ~Callback() { reset(); }

  void operator()() { operations_->invoke(storage_); }
  explicit operator bool() const { return operations_ != nullptr; }
  void reset() {
    if (operations_ != nullptr) operations_->destroy(storage_);
    operations_ = nullptr;
  }

 private:
  static constexpr size_t kInlineBytes = 48;
  struct Operations {
    void (*invoke)(void*);
    void (*move)(void* to, void* from);  // leaves `from` destroyed
    void (*destroy)(void*);
  };
  template <class Function>
  static constexpr Operations kInlineOperations = {
      [](void* at) { (*static_cast<Function*>(at))(); },
      [](void* to, void* from) {
        ::new (to) Function(std::move(*static_cast<Function*>(from)));
        static_cast<Function*>(from)->~Function();
      },
      [](void* at) { static_cast<Function*>(at)->~Function(); },
  };
  template <class Function>
  static constexpr Operations kHeapOperations = {
      [](void* at) { (**static_cast<Function**>(at))(); },
      [](void* to, void* from) { ::new (to) Function*(*static_cast<Function**>(from)); },
      [](void* at) { delete *static_cast<Function**>(at); },
  };

  alignas(void*) unsigned char storage_[kInlineBytes];
  const Operations* operations_ = nullptr;
};

// Identifies a scheduled event. It is safe to use after the event has run or been cancelled or dropped.
struct EventHandle {
  uint32_t slot = UINT32_MAX;
  uint32_t generation = 0;
};

class Scheduler;

// Controls whether one node's events run. A gate starts closed and must outlive every event scheduled through it.
class Gate {
 public:
  explicit Gate(Scheduler& scheduler) : scheduler_(scheduler) {}
  Gate(const Gate&) = delete;
  Gate& operator=(const Gate&) = delete;

  // Starts a new incarnation of the process. The gate must be closed.
  void open();
  // Ends the current incarnation, drops its events and clears the frozen state.
  void close();
  // Defers the node's events until thaw(), while time keeps advancing.
  void freeze();
  // Releases the deferred events. They run in their original order, before any event scheduled later.
  void thaw();

  [[nodiscard]] bool is_open() const { return is_open_; }
  [[nodiscard]] bool is_frozen() const { return is_frozen_; }
  // Returns the number of open() calls so far.
  [[nodiscard]] uint64_t incarnation() const { return incarnation_; }
  [[nodiscard]] size_t waiting() const { return deferred_slots_.size(); }

 private:
  friend class Scheduler;
  void drop_deferred_events();

  Scheduler& scheduler_;
  bool is_open_ = false;
  bool is_frozen_ = false;
  uint64_t incarnation_ = 0;
  std::vector<uint32_t> deferred_slots_;  // the slots of events that came due while the gate was frozen
};

class Scheduler {
 public:
  // Time starts at a fixed nonzero value, which exposes uninitialized instants.
  static constexpr Instant kStartTime = Instant(Duration(int64_t{1'000'000'000'000}));

  Scheduler() = default;
  Scheduler(const Scheduler&) = delete;
  Scheduler& operator=(const Scheduler&) = delete;

  [[nodiscard]] Instant now() const { return now_; }
  // Returns a pointer to the current time, for code that needs only timestamps.
  [[nodiscard]] const Instant* now_address() const { return &now_; }
  // Schedules `callback` at `at`, or now if that is in the past. Simultaneous events run in scheduling order. With
  // kNever, nothing is scheduled.
  EventHandle schedule(Instant at, Callback callback) { return add(at, nullptr, std::move(callback)); }
  // Schedules an event of a node, whose gate must be open. The event is dropped if the gate closes first.
  EventHandle schedule(Gate& gate, Instant at, Callback callback) { return add(at, &gate, std::move(callback)); }
  // Returns true if the event was still pending.
  bool cancel(EventHandle handle);

  // Runs the next event if it is due at or before `end`; false if there is none.
  bool run_one(Instant end);
  // Runs all events due at or before `end`, then advances the time to `end`.
  void run_until(Instant end);
  [[nodiscard]] uint64_t events_run() const { return events_run_; }
  // Returns the number of pending events, including those deferred by frozen gates.
  [[nodiscard]] size_t pending() const { return pending_count_; }

 private:
  friend class Gate;
  struct HeapEntry {
    Instant at;
    uint64_t sequence;
    uint32_t slot;
  };
  struct EventSlot {
    Callback callback;  // empty if the event was cancelled or the slot is free
    Gate* gate = nullptr;
    uint64_t incarnation = 0;
    uint32_t generation = 0;
    uint32_t next_free = UINT32_MAX;
  };

  EventHandle add(Instant at, Gate* gate, Callback callback);
  static bool is_later(const HeapEntry& a, const HeapEntry& b) {
    return a.at != b.at ? a.at > b.at : a.sequence > b.sequence;
  }
  void push(Instant at, uint32_t slot);
  void release(uint32_t slot);
  void remove_cancelled_events();

  Instant now_ = kStartTime;
  uint64_t sequence_ = 0;
  uint64_t events_run_ = 0;
  size_t pending_count_ = 0;
  size_t cancelled_count_ = 0;  // entries of the heap whose event was cancelled
  std::vector<HeapEntry> heap_;
  std::vector<EventSlot> slots_;
  uint32_t first_free_slot_ = UINT32_MAX;
};

}  // namespace conclave::sim
