#include "coordination/queue/queue_primitive.h"

#include <algorithm>
#include <chrono>
#include <memory>
#include <utility>

#include <fmt/format.h>

#include "base/feature_levels.h"
#include "base/key_layout.h"
#include "base/key_strings.h"
#include "base/metric_label.h"
#include "coordination/common/recipe.h"
#include "coordination/queue/done_many_operation.h"
#include "coordination/queue/enqueue_operation.h"
#include "coordination/queue/queue_operations.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {

QueuePrimitive::QueuePrimitive(const SessionParts& parts, SessionItems& items)
    : options_(parts.options),
      backend_(parts.backend),
      operations_(parts.operations),
      queues_(backend_, permission_check_of(backend_),
              [this](Instant now) {
                const int64_t wall_ms = backend_.wall_milliseconds();
                return backend_.is_near_majority(now, wall_ms) ? std::optional(wall_ms / 1000) : std::nullopt;
              }),
      review_(kConsumerRecordPrefix,
              [this](Instant now, const keyspace::View& view, ByteView key) { queues_.on_record(now, view, key); }) {
  parts.operations.add(v1::SessionRequest::kConsume, std::make_unique<ConsumeOperation>(parts.backend, items));
  parts.operations.add(v1::SessionRequest::kTake, std::make_unique<TakeOperation>(parts.backend, items));
  parts.operations.add(v1::SessionRequest::kDone, std::make_unique<EndTaskOperation>(parts.backend, items, queues_));
  parts.operations.add(v1::SessionRequest::kDoneMany,
                       std::make_unique<DoneManyOperation>(parts.backend, items, queues_));
  parts.operations.add(v1::SessionRequest::kFailed, std::make_unique<EndTaskOperation>(parts.backend, items, queues_));
  parts.operations.add(v1::SessionRequest::kPostpone,
                       std::make_unique<EndTaskOperation>(parts.backend, items, queues_));
  parts.operations.add(v1::SessionRequest::kEnqueue, std::make_unique<EnqueueOperation>(parts.backend, queues_));
  parts.operations.add(v1::SessionRequest::kEnqueueMany, std::make_unique<EnqueueOperation>(parts.backend, queues_));
  parts.operations.add(v1::SessionRequest::kEnqueueAfter, std::make_unique<EnqueueOperation>(parts.backend, queues_));
  parts.operations.add(v1::SessionRequest::kEnqueueWithHeaders,
                       std::make_unique<EnqueueOperation>(parts.backend, queues_));
}

void QueuePrimitive::on_applied(Instant now, const keyspace::Applied& applied) {
  const keyspace::View& view = backend_.view();
  for (const keyspace::RecordChange& change : applied.effects.records) {
    queues_.on_record(now, view, change.key);
    review_.on_record(now, view, change.key);
  }
  queues_.record_revision_time(now, view.revision());
  follow_events(now, applied);
  queues_.after_entry(view, options_.pool_keys_per_turn);
  // A Take whose registration has gone without a task registers again.
  for (const keyspace::RecordChange& change : applied.effects.records) {
    const std::optional<LeaseId> lease = change.deleted ? parse_consumer_record_key(change.key) : std::nullopt;
    if (lease) operations_.resume(now, session_of(*lease));
  }
}

// Also resumes the Take of each session that has been given a task.
void QueuePrimitive::follow_events(Instant now, const keyspace::Applied& applied) {
  if (!queues_.needs_events() && !changes_reserved_keys(applied)) return;
  std::vector<SessionId> owners;
  for (const keyspace::Version* const event : applied.events) {
    queues_.on_event(now, backend_.view(), applied, *event);
    if (event->lease() == 0 || !has_prefix(event->key->bytes(), kOwnershipKeyPrefix)) continue;
    const SessionId owner = session_of(LeaseId(event->lease()));
    if (owners.empty() || owners.back() != owner) owners.push_back(owner);
  }
  for (const SessionId owner : owners) operations_.resume(now, owner);
}

std::optional<Proposal> QueuePrimitive::next_proposal(Instant now) {
  if (review_.is_running()) return std::nullopt;
  std::optional<Queues::Decision> decision = queues_.next_proposal(now, backend_.view());
  if (!decision) return std::nullopt;
  return Proposal{.command = std::move(decision->command),
                  .on_finished = [this, number = decision->number](Instant at, ProposalOutcome outcome) {
                    queues_.on_proposal_finished(at, number, outcome);
                  }};
}

bool QueuePrimitive::has_work() const {
  return review_.is_running() || queues_.has_work() || queues_.has_decisions();
}

void QueuePrimitive::work(Instant now) {
  if (review_.is_running()) review_.work(now, backend_.view(), options_.pool_keys_per_turn);
  if (queues_.has_work()) queues_.work(now, backend_.view(), options_.pool_keys_per_turn);
}

Duration QueuePrimitive::extension_of_timer(ByteView key) const {
  // Each extension writes the result again, so it is never short.
  constexpr Duration kExtensionMin = std::chrono::seconds(10);
  const std::optional<TaskName> name = parse_task_record_key(key, kResultTimerPrefix);
  if (!name || !queues_.is_awaited(backend_.view(), *name)) return {};
  const std::optional<EndRecord> record = find_end_record(backend_.view(), *name);
  return record ? std::max<Duration>(kExtensionMin, std::chrono::milliseconds(record->keep_ms)) : Duration();
}

// A retry must find the operation on whichever server it reaches.
void QueuePrimitive::describe(StreamId /*stream*/, SessionId /*session*/, const v1::AttachSession& /*request*/,
                              v1::SessionAttached& out) {
  out.set_may_merge_done(feature_level_of(backend_.view()) >= kMergedEntriesFeatureLevel);
}

// Only the leader reports queue metrics, so that summing over all servers gives the right value.
void QueuePrimitive::add_metrics(const keyspace::Store& store, Instant now, std::string& out) const {
  if (queues_.term() == Term()) return;
  using Summary = Queues::Summary;
  std::vector<std::pair<std::string, Summary>> all;
  queues_.for_each(
      [&](const std::string& queue, const Summary& standing) { all.emplace_back(escape_label(queue), standing); });
  const auto add = [&](std::string_view name, std::string_view help, auto lines) {
    out += fmt::format("# HELP conclave_queue_{0} {1}\n# TYPE conclave_queue_{0} gauge\n", name, help);
    for (const auto& [queue, standing] : all) lines(queue, standing);
  };
  const auto seconds_since = [&](Revision revision) {
    return revision == Revision() ? 0 : std::chrono::duration<double>(queues_.age_of(now, revision)).count();
  };
  add("tasks", "Tasks of a queue, by state.", [&](const std::string& queue, const Summary& standing) {
    out += fmt::format(
        "conclave_queue_tasks{{queue=\"{0}\",state=\"waiting\"}} {1}\n"
        "conclave_queue_tasks{{queue=\"{0}\",state=\"running\"}} {2}\n"
        "conclave_queue_tasks{{queue=\"{0}\",state=\"later\"}} {3}\n",
        queue, standing.waiting, standing.running, standing.delayed);
  });
  // Dead tasks are counted from their keys, because a dead-letter queue is not loaded until it has a worker. The tree
  // is read directly, because a View must not be used while a large entry is being applied.
  queues_.for_each([&](const std::string& queue, const Summary&) {
    const std::string dead = item_key(dead_letter_queue_name(queue), {});
    const std::string end = claim_prefix_end(dead);
    out += fmt::format("conclave_queue_tasks{{queue=\"{}\",state=\"dead\"}} {}\n", escape_label(queue),
                       backend_.view().namespaces().owns_dead_letters(queue)
                           ? store.tree().totals(keyspace::KeyRange::of(dead, end)).live_keys
                           : 0);
  });
  add("retrying_tasks", "Tasks of a queue that wait for their next attempt. The state later includes them.",
      [&](const std::string& queue, const Summary& standing) {
        out += fmt::format("conclave_queue_retrying_tasks{{queue=\"{}\"}} {}\n", queue, standing.retrying);
      });
  add("blocked_tasks", "Tasks of a queue that wait for other tasks. The state later includes them.",
      [&](const std::string& queue, const Summary& standing) {
        out += fmt::format("conclave_queue_blocked_tasks{{queue=\"{}\"}} {}\n", queue, standing.blocked);
      });
  add("failing_seconds", "How long nearly all attempts of a queue have failed, if that is a minute or more.",
      [](const std::string& /*queue*/, const Summary& /*standing*/) {});
  queues_.for_each([&](const std::string& queue, const Summary&) {
    out += fmt::format("conclave_queue_failing_seconds{{queue=\"{}\"}} {:.0f}\n", escape_label(queue),
                       std::chrono::duration<double>(queues_.failing_for(now, queue)).count());
  });
  const ResultRoom room = queues_.result_room(backend_.view());
  const auto add_of_results = [&](std::string_view name, std::string_view help, const auto& bytes_of) {
    add(name, help, [](const std::string& /*queue*/, const Summary& /*standing*/) {});
    queues_.for_each([&](const std::string& queue, const Summary&) {
      if (queues_.keeps_results(queue))
        out += fmt::format("conclave_queue_{}{{queue=\"{}\"}} {}\n", name, escape_label(queue), bytes_of(queue));
    });
  };
  add_of_results("result_bytes", "The results that a queue keeps, as the quota counts them.",
                 [&](const std::string& queue) { return backend_.view().task_outputs().of_queue(queue).results; });
  add_of_results("result_limit_bytes", "The results at which no more tasks of a queue start. Zero means no limit.",
                 [&](const std::string& queue) { return room.limit_of(queue); });
  add("workers", "Sessions that take tasks from a queue.", [&](const std::string& queue, const Summary& standing) {
    out += fmt::format("conclave_queue_workers{{queue=\"{}\"}} {}\n", queue, standing.workers);
  });
  add("worker_failures", "Attempts that a worker which is set aside has failed in a row.",
      [](const std::string& /*queue*/, const Summary& /*standing*/) {});
  queues_.for_each([&](const std::string& queue, const Summary&) {
    add_trouble_metrics(queues_.workers_set_aside(now, queue),
                        fmt::format("conclave_queue_worker_failures{{queue=\"{}\"", escape_label(queue)), out);
  });
  add("paused", "Whether a queue is paused.", [&](const std::string& queue, const Summary& standing) {
    out += fmt::format("conclave_queue_paused{{queue=\"{}\"}} {}\n", queue, standing.is_paused ? 1 : 0);
  });
  add("oldest_seconds", "How long the oldest task has waited since it could start.",
      [&](const std::string& queue, const Summary& standing) {
        out += fmt::format("conclave_queue_oldest_seconds{{queue=\"{}\"}} {:.1f}\n", queue,
                           std::chrono::duration<double>(standing.longest_wait(now)).count());
      });
  add("longest_run_seconds", "How long the longest-running task has run.",
      [&](const std::string& queue, const Summary& standing) {
        out += fmt::format("conclave_queue_longest_run_seconds{{queue=\"{}\"}} {:.1f}\n", queue,
                           seconds_since(standing.longest_running_token));
      });
}

}  // namespace conclave::coordination
