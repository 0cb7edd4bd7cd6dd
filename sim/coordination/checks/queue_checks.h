// All checkers of queues, around the history that they share.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "sim/coordination/checks/attachment_check.h"
#include "sim/coordination/checks/blame_check.h"
#include "sim/coordination/checks/ending_check.h"
#include "sim/coordination/checks/enqueue_check.h"
#include "sim/coordination/checks/queue_check.h"
#include "sim/coordination/checks/queue_history.h"
#include "sim/coordination/checks/queue_limits_check.h"
#include "sim/coordination/checks/task_delay_check.h"

namespace conclave::sim {

struct QueueChecks {
  struct Options {
    bool unbounded_clock_drift = false;
  };
  // `check` must outlive the run.
  QueueChecks(NodeCheck& check, const Options& options)
      : history(check,
                [this](const QueueHistory::Step& step) {
                  ownership.on_step(step);
                  blame.on_step(step);
                  delays.on_step(step);
                  limits.on_step(step);
                  enqueues.on_step(step);
                  attachments.on_step(step);
                  endings.on_step(step);
                }),
        ownership(history, options.unbounded_clock_drift),
        blame(history, options.unbounded_clock_drift),
        delays(history, blame, options.unbounded_clock_drift),
        limits(history, blame, delays, options.unbounded_clock_drift),
        enqueues(history, options.unbounded_clock_drift),
        attachments(history),
        endings(history) {}

  void note_response(int64_t session, const v1::SessionResponse& response) {
    if (response.has_items()) blame.note_items(response.items());
    if (response.has_items()) attachments.note_items(response.items());
    const v1::SessionRequest* const request = history.find_request(session, response.sequence());
    if (response.has_enqueued() && request != nullptr) enqueues.note_enqueued(session, *request, response.enqueued());
    if (response.has_task_ended() && request != nullptr && request->has_done_many())
      ownership.note_tasks_ended(session, *request, response.task_ended());
  }
  void check_delays_end(const ServiceTime& service) const {
    delays.check_delays_end(service);
    enqueues.check_delays_end(service);
    attachments.check_delays_end(service);
  }
  void count(std::map<std::string, uint64_t>& counts) const {
    counts["tasks handed out"] = ownership.assigned_count();
    counts["tasks handed out under a limit"] = limits.limited_start_count();
    counts["tasks handed out after a delay"] = delays.ended_count();
    counts["tasks handed out with their enqueue"] = ownership.assigned_with_enqueue_count();
    counts["merged completions"] = ownership.merged_completion_count();
    counts["stale tasks in merged completions"] = ownership.stale_part_count();
    counts["tasks done"] = ownership.done_count();
    counts["tasks ended by a transaction"] = ownership.done_by_transaction_count();
    counts["tasks moved to a dead queue"] = blame.dead_count();
    counts["tasks lost without blame"] = blame.innocent_loss_count();
    counts["tasks not enqueued again"] = enqueues.skipped_count();
    counts["results read"] = attachments.read_result_count();
    counts["deaths reported"] = endings.reported_death_count();
    counts["cancelled tasks that kept their place"] = endings.stop_count();
    counts["delays converted after an upgrade"] = delays.converted_count();
  }

  QueueHistory history;
  QueueCheck ownership;
  BlameCheck blame;
  TaskDelayCheck delays;
  QueueLimitsCheck limits;
  EnqueueCheck enqueues;
  AttachmentCheck attachments;
  EndingCheck endings;
};

}  // namespace conclave::sim
