#include "sim/world/scheduler.h"

#include <algorithm>

#include "base/assert.h"

namespace conclave::sim {

void Gate::open() {
  ASSERT(!is_open_);
  is_open_ = true;
  is_frozen_ = false;
  ++incarnation_;
}

void Gate::close() {
  is_open_ = false;
  is_frozen_ = false;
  drop_deferred_events();
}

void Gate::freeze() {
  ASSERT(is_open_);
  is_frozen_ = true;
}

void Gate::thaw() {
  if (!is_frozen_) return;
  is_frozen_ = false;
  for (uint32_t slot : deferred_slots_) {
    if (!scheduler_.slots_[slot].callback) {
      scheduler_.release(slot);  // the event was cancelled while the gate was frozen
      if (scheduler_.cancelled_count_ > 0) --scheduler_.cancelled_count_;
    } else {
      scheduler_.push(scheduler_.now_, slot);
    }
  }
  deferred_slots_.clear();
}

void Gate::drop_deferred_events() {
  for (uint32_t slot : deferred_slots_) {
    if (scheduler_.slots_[slot].callback) --scheduler_.pending_count_;
    scheduler_.release(slot);
  }
  deferred_slots_.clear();
}

EventHandle Scheduler::add(Instant at, Gate* gate, Callback callback) {
  if (at == kNever) return {};
  ASSERT(gate == nullptr || gate->is_open_);
  uint32_t slot = first_free_slot_;
  if (slot == UINT32_MAX) {
    slot = static_cast<uint32_t>(slots_.size());
    slots_.emplace_back();
  } else {
    first_free_slot_ = slots_[slot].next_free;
  }
  EventSlot& made = slots_[slot];
  made.callback = std::move(callback);
  made.gate = gate;
  made.incarnation = gate == nullptr ? 0 : gate->incarnation_;
  push(std::max(at, now_), slot);
  ++pending_count_;
  return {slot, made.generation};
}

void Scheduler::push(Instant at, uint32_t slot) {
  heap_.push_back({at, sequence_++, slot});
  std::ranges::push_heap(heap_, is_later);
}

void Scheduler::release(uint32_t slot) {
  EventSlot& freed = slots_[slot];
  freed.callback.reset();
  ++freed.generation;
  freed.next_free = first_free_slot_;
  first_free_slot_ = slot;
}

bool Scheduler::cancel(EventHandle handle) {
  if (handle.slot >= slots_.size()) return false;
  EventSlot& slot = slots_[handle.slot];
  if (slot.generation != handle.generation || !slot.callback) return false;
  // The slot is freed lazily when it reaches the top of the heap, which is cheaper than removing it now.
  slot.callback.reset();
  --pending_count_;
  ++cancelled_count_;
  if (cancelled_count_ > 1024 && cancelled_count_ > heap_.size() / 2) remove_cancelled_events();
  return true;
}

void Scheduler::remove_cancelled_events() {
  std::erase_if(heap_, [this](const HeapEntry& entry) {
    if (slots_[entry.slot].callback) return false;
    release(entry.slot);
    return true;
  });
  std::ranges::make_heap(heap_, is_later);
  cancelled_count_ = 0;
}

bool Scheduler::run_one(Instant end) {
  while (!heap_.empty() && heap_.front().at <= end) {
    std::ranges::pop_heap(heap_, is_later);
    const HeapEntry entry = heap_.back();
    heap_.pop_back();
    EventSlot& slot = slots_[entry.slot];
    if (!slot.callback) {
      release(entry.slot);
      if (cancelled_count_ > 0) --cancelled_count_;
      continue;
    }
    if (Gate* gate = slot.gate; gate != nullptr) {
      if (gate->incarnation_ != slot.incarnation || !gate->is_open_) {
        release(entry.slot);
        --pending_count_;
        continue;
      }
      if (gate->is_frozen_) {
        gate->deferred_slots_.push_back(entry.slot);
        continue;
      }
    }
    now_ = entry.at;
    // Move the callback out first, because it may schedule events and so reallocate slots_.
    Callback callback = std::move(slot.callback);
    release(entry.slot);
    --pending_count_;
    ++events_run_;
    callback();
    return true;
  }
  return false;
}

void Scheduler::run_until(Instant end) {
  while (run_one(end)) {
  }
  now_ = std::max(now_, end);
}

}  // namespace conclave::sim
