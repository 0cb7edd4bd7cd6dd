#include "coordination/queue/enqueues_in_flight.h"

#include <utility>

#include "base/mark.h"

namespace conclave::coordination {

uint64_t EnqueuesInFlight::begin(const std::string& queue, std::vector<LeaseId> places, ByteView last_task) {
  const auto found = by_queue_.try_emplace(queue).first;
  OfQueue& counts = found->second;
  ++counts.enqueues;
  counts.assigned_tasks += places.size();
  if (places.empty()) {
    ++counts.unassigned_enqueues;
  } else {
    counts.last_task = last_task;
    counts.last_consumer = places.back();
  }
  enqueues_.emplace_hint(enqueues_.end(), ++last_number_, Enqueue{.queue = found, .places = std::move(places)});
  return last_number_;
}

void EnqueuesInFlight::finish(uint64_t number, bool is_unknown) {
  const auto found = enqueues_.find(number);
  if (found == enqueues_.end()) return;
  if (!is_unknown || found->second.places.empty()) return erase(number);
  REACHED(queue_assigning_enqueue_unknown);
  unknown_.push_back(number);
}

void EnqueuesInFlight::on_command_applied() {
  const auto settled = unknown_.begin() + static_cast<ptrdiff_t>(std::exchange(unknown_before_command_, 0));
  for (auto at = unknown_.begin(); at != settled; ++at) erase(*at);
  unknown_.erase(unknown_.begin(), settled);
}

void EnqueuesInFlight::on_term_changed() {
  while (!enqueues_.empty()) erase(enqueues_.begin()->first);
  unknown_.clear();
  unknown_before_command_ = 0;
}

void EnqueuesInFlight::restore_places(const keyspace::View& view) {
  for_each_place([&](LeaseId consumer) { consumers_.add_task(view, consumer, 0, true); });
}

void EnqueuesInFlight::for_each_place(const std::function<void(LeaseId consumer)>& visit) const {
  for (const auto& [number, enqueue] : enqueues_) {
    for (const LeaseId consumer : enqueue.places) visit(consumer);
  }
}

void EnqueuesInFlight::erase(uint64_t number) {
  const auto erased = enqueues_.extract(number);
  const auto& [queue, places] = erased.mapped();
  for (const LeaseId consumer : places) consumers_.remove_task(consumer, 0);
  queue->second.assigned_tasks -= places.size();
  if (places.empty()) --queue->second.unassigned_enqueues;
  if (--queue->second.enqueues == 0) by_queue_.erase(queue);
}

}  // namespace conclave::coordination
