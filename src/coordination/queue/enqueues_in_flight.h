// The leader's own enqueues that are not applied yet. Those that also assign their tasks hold places at their consumers
// until then, and the others keep later enqueues from overtaking them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/key_strings.h"
#include "base/types.h"
#include "coordination/queue/consumers.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class EnqueuesInFlight {
 public:
  struct OfQueue {
    size_t enqueues = 0;
    size_t unassigned_enqueues = 0;
    size_t assigned_tasks = 0;
    // The latest assignment, while there are assigned tasks.
    std::string last_task;
    LeaseId last_consumer;
  };
  using ByQueue = std::map<std::string, OfQueue, KeyLess>;

  explicit EnqueuesInFlight(Consumers& consumers) : consumers_(consumers) {}

  // `places` has the consumer of each task, at which the caller has already counted it. Returns a number for finish().
  [[nodiscard]] uint64_t begin(const std::string& queue, std::vector<LeaseId> places, ByteView last_task);
  // An enqueue whose outcome is unknown may still be applied. It keeps its places until a later command has been.
  void finish(uint64_t number, bool is_unknown);
  [[nodiscard]] bool has_unknown() const { return !unknown_.empty(); }
  // Call these two for each command of the planner. A command that fails a guard counts as applied.
  void on_command_proposed() { unknown_before_command_ = unknown_.size(); }
  void on_command_applied();
  // No enqueue of an earlier term can assign a task any more.
  void on_term_changed();
  // Counts the places again after the consumers were cleared.
  void restore_places(const keyspace::View& view);

  [[nodiscard]] const ByQueue& by_queue() const { return by_queue_; }
  void for_each_place(const std::function<void(LeaseId consumer)>& visit) const;

 private:
  struct Enqueue {
    ByQueue::iterator queue;
    std::vector<LeaseId> places;
  };
  void erase(uint64_t number);

  Consumers& consumers_;
  std::map<uint64_t, Enqueue> enqueues_;
  ByQueue by_queue_;
  uint64_t last_number_ = 0;
  std::vector<uint64_t> unknown_;
  size_t unknown_before_command_ = 0;  // the first of these, which precede the planner's command in flight
};

}  // namespace conclave::coordination
