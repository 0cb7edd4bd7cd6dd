// An operator who puts, overwrites and deletes tasks and dead letters as plain keys, makes the operators' calls of
// queues, changes their settings, and lets the tasks fill the quota.
#pragma once

#include <functional>
#include <string>

#include "sim/coordination/session_owner.h"

namespace conclave::sim {

struct NodeResponse;

class QueueOperator {
 public:
  QueueOperator(SessionContext& context, Random random) : context_(context), random_(random) {}

  // Acts at random until the liveness phase.
  void start();
  // Lifts the limits under which the liveness phase could not end in time. Call this repeatedly in that phase.
  void lift_limits();

 private:
  void schedule_action();
  void do_random_action();
  void open_queue(const std::string& queue);
  void call_queue_method(size_t node, const std::string& queue, const std::string& task);
  void ask_for_outcome(const AttachmentCheck::Name& name);
  [[nodiscard]] std::function<void(const NodeResponse&)> check_report(const AttachmentCheck::Name& name) const;
  [[nodiscard]] v1::QueueSettings draw_settings();
  void schedule_quota_change();
  void restore_quota();
  [[nodiscard]] bool is_quota_tight() const;

  SessionContext& context_;
  Random random_;
};

}  // namespace conclave::sim
