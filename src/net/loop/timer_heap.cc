#include "net/loop/timer_heap.h"

#include <utility>

#include "base/assert.h"

namespace conclave::net {

uint64_t TimerHeap::add(Instant at, Call call) {
  if (free_slots_.empty()) {
    free_slots_.push_back(static_cast<uint32_t>(slots_.size()));
    slots_.emplace_back();
  }
  const uint32_t slot = free_slots_.back();
  free_slots_.pop_back();
  slots_[slot].at = at;
  slots_[slot].call = std::move(call);
  heap_.push_back(slot);
  place_in_heap(heap_.size() - 1, slot);
  sift_up(heap_.size() - 1);
  return static_cast<uint64_t>(slots_[slot].generation) << 32 | slot;
}

bool TimerHeap::cancel(uint64_t id) {
  const auto slot = static_cast<uint32_t>(id);
  if (slot >= slots_.size() || slots_[slot].generation != id >> 32) return false;
  remove(slots_[slot].heap_index);
  release(slot);
  return true;
}

Instant TimerHeap::next() const {
  return heap_.empty() ? kNever : slots_[heap_.front()].at;
}

TimerHeap::Call TimerHeap::take() {
  ASSERT(!heap_.empty());
  const uint32_t slot = heap_.front();
  Call call = std::move(slots_[slot].call);
  remove(0);
  release(slot);
  return call;
}

void TimerHeap::place_in_heap(size_t heap_index, uint32_t slot) {
  heap_[heap_index] = slot;
  slots_[slot].heap_index = static_cast<uint32_t>(heap_index);
}

void TimerHeap::sift_up(size_t heap_index) {
  const uint32_t slot = heap_[heap_index];
  while (heap_index > 0) {
    const size_t parent = (heap_index - 1) / 2;
    if (!is_due_before(slot, heap_[parent])) break;
    place_in_heap(heap_index, heap_[parent]);
    heap_index = parent;
  }
  place_in_heap(heap_index, slot);
}

void TimerHeap::sift_down(size_t heap_index) {
  const uint32_t slot = heap_[heap_index];
  for (;;) {
    size_t child = 2 * heap_index + 1;
    if (child >= heap_.size()) break;
    if (child + 1 < heap_.size() && is_due_before(heap_[child + 1], heap_[child])) ++child;
    if (!is_due_before(heap_[child], slot)) break;
    place_in_heap(heap_index, heap_[child]);
    heap_index = child;
  }
  place_in_heap(heap_index, slot);
}

void TimerHeap::remove(size_t heap_index) {
  const uint32_t last = heap_.back();
  heap_.pop_back();
  if (heap_index == heap_.size()) return;
  place_in_heap(heap_index, last);
  sift_up(heap_index);
  sift_down(slots_[last].heap_index);
}

void TimerHeap::release(uint32_t slot) {
  slots_[slot].call = nullptr;
  // Skip generation zero when the counter wraps, so that no timer id is ever zero.
  if (++slots_[slot].generation == 0) slots_[slot].generation = 1;
  free_slots_.push_back(slot);
}

}  // namespace conclave::net
