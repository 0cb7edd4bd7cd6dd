// TimerHeap orders callbacks by time. It reads no clock and is not thread-safe. Cancelling removes a timer immediately,
// so long timeouts do not accumulate.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "base/time.h"

namespace conclave::net {

class TimerHeap {
 public:
  using Call = std::move_only_function<void()>;

  // Returns the timer's id, which is never zero.
  uint64_t add(Instant at, Call call);
  // Returns false if the timer has already fired or been cancelled.
  bool cancel(uint64_t id);
  // Returns the time of the earliest timer, or kNever.
  [[nodiscard]] Instant next() const;
  // Removes and returns the earliest callback. The heap must not be empty.
  [[nodiscard]] Call take();
  [[nodiscard]] size_t size() const { return heap_.size(); }

 private:
  // An id combines a slot's index and its reuse count, so a late cancel never hits a newer timer.
  struct Slot {
    Instant at{};
    uint32_t heap_index = 0;
    uint32_t generation = 1;
    Call call;
  };
  [[nodiscard]] bool is_due_before(uint32_t a, uint32_t b) const { return slots_[a].at < slots_[b].at; }
  void place_in_heap(size_t heap_index, uint32_t slot);
  void sift_up(size_t heap_index);
  void sift_down(size_t heap_index);
  void remove(size_t heap_index);
  void release(uint32_t slot);

  std::vector<Slot> slots_;
  std::vector<uint32_t> free_slots_;
  std::vector<uint32_t> heap_;  // a binary min-heap of slot indexes
};

}  // namespace conclave::net
