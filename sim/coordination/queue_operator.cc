#include "sim/coordination/queue_operator.h"

#include <array>

#include "api/admission/alarms.h"
#include "base/reasons.h"
#include "conclave/v1/cluster.pb.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "sim/coordination/queue_workload.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

constexpr Duration kMeanQueueChangeInterval = std::chrono::milliseconds(80);
constexpr Duration kMeanQuotaChangeInterval = std::chrono::seconds(4);
// At a lower rate, the backlog would outlast the liveness phase.
constexpr double kLivenessStartsPerSecondMin = 5;

}  // namespace

void QueueOperator::start() {
  schedule_action();
  if (context_.knobs.fills_quota) schedule_quota_change();
}

void QueueOperator::schedule_action() {
  context_.world.scheduler().schedule(context_.world.now() + random_.exponential(kMeanQueueChangeInterval), [this] {
    if (context_.in_liveness_phase) return;
    do_random_action();
    schedule_action();
  });
}

void QueueOperator::do_random_action() {
  const uint64_t draw = random_.below(16);
  const std::string queue = draw_queue(context_.knobs, random_);
  const std::string task = draw_task(context_.knobs, random_);
  NodeCluster& cluster = context_.cluster;
  const size_t node = cluster.pick_server();
  if (random_.coin()) ask_for_outcome({queue, draw_task(context_.knobs, random_)});
  if (draw >= 5) {
    // A put that overtakes this keeps the workers away, until the next one comes.
    if (!context_.idle.keys().contains(coordination::queue_key(queue)) || random_.chance(1, 4)) open_queue(queue);
    cluster.put(node, coordination::item_key(queue, task), NodeCheck::kRepeatableValuePrefix + cluster.next_value());
  } else if (draw == 4) {
    cluster.erase(node, coordination::item_key(queue, task));
  } else {
    call_queue_method(node, queue, task);
  }
}

void QueueOperator::open_queue(const std::string& queue) {
  v1::CreateQueue request;
  request.set_name(queue);
  request.mutable_settings()->set_open(true);
  context_.cluster.call(context_.cluster.pick_server(), "/conclave.v1.Queues/Create", request);
}

void QueueOperator::call_queue_method(size_t node, const std::string& queue, const std::string& task) {
  NodeCluster& cluster = context_.cluster;
  const uint64_t draw = random_.below(32);
  if (draw < 8) {
    v1::RetryTasks request;
    request.set_queue(queue);
    if (draw > 0) request.set_task(task);
    cluster.call(node, "/conclave.v1.Queues/Retry", request);
  } else if (draw < 14) {
    v1::CancelTask request;
    request.set_queue(queue);
    request.set_task(task);
    context_.queues.ownership.note_cancel_requested(queue, task);
    cluster.call(node, "/conclave.v1.Queues/Cancel", request);
  } else if (draw == 14 && random_.coin()) {
    v1::PurgeQueue request;
    request.set_queue(queue);
    context_.queues.ownership.note_purge_requested(queue);
    request.set_forget_done(true);
    cluster.call(node, "/conclave.v1.Queues/PurgeSome", request);
  } else if (draw < 17) {
    v1::DeleteQueue request;
    request.set_name(queue);
    cluster.call(node, "/conclave.v1.Queues/Delete", request);
  } else if (draw < 20) {
    v1::DescribeTask request;
    request.set_queue(queue);
    request.set_task(task);
    cluster.call(node, "/conclave.v1.Queues/Task", request, check_report({queue, task}));
  } else if (draw < 22) {
    v1::CreateQueue request;
    request.set_name(queue);
    if (context_.knobs.changes_settings) *request.mutable_settings() = draw_settings();
    cluster.call(node, "/conclave.v1.Queues/Create", request);
  } else if (context_.knobs.changes_settings) {
    v1::UpdateQueue request;
    request.set_name(queue);
    *request.mutable_settings() = draw_settings();
    cluster.call(node, "/conclave.v1.Queues/Update", request);
  }
}

void QueueOperator::ask_for_outcome(const AttachmentCheck::Name& name) {
  v1::AwaitTask request;
  request.set_queue(name.first);
  request.set_task(name.second);
  if (random_.coin()) request.set_wait_ms(random_.below(1500));
  context_.cluster.call(context_.cluster.pick_server(), "/conclave.v1.Queues/Outcome", request, check_report(name));
}

NodeCluster::Done QueueOperator::check_report(const AttachmentCheck::Name& name) const {
  return [&checks = context_.queues, name,
          asked_at = context_.queues.attachments.applied_index()](const NodeResponse& answer) {
    if (answer.reason == reason::kNoTask) checks.endings.note_report(name, asked_at, std::nullopt);
    if (!answer.is_ok()) return;
    const auto task = parse_answer<v1::TaskDescription>(answer.message);
    checks.attachments.note_outcome(name, asked_at, task);
    checks.endings.note_report(name, asked_at, task);
  };
}

v1::QueueSettings QueueOperator::draw_settings() {
  static constexpr std::array kRates{0.0, 0.0, 0.0, 0.5, 1.0, 2.5, 4.0, 10.0};
  static constexpr std::array kLimitsPerKey{0U, 1U, 1U, 2U};
  v1::QueueSettings settings;
  const auto changes = [this] { return random_.chance(1, 5); };
  if (changes()) settings.set_attempts(1 + static_cast<uint32_t>(random_.below(4)));
  if (changes()) settings.set_backoff_ms(1 + random_.below(800));
  if (changes()) settings.set_backoff_max_ms(1000 + random_.below(3000));
  if (changes()) settings.set_running_max(random_.coin() ? 0 : 1 + static_cast<uint32_t>(random_.below(4)));
  if (changes()) settings.set_starts_per_second(kRates[random_.below(kRates.size())]);
  if (changes()) settings.set_running_per_key_max(kLimitsPerKey[random_.below(kLimitsPerKey.size())]);
  if (changes()) settings.set_unique_for_ms(random_.coin() ? 0 : random_.below(5000));
  if (random_.coin()) settings.set_keep_result_ms(random_.chance(1, 4) ? 0 : random_.below(kSimulatedKeepResultMsMax));
  if (changes()) settings.set_open(random_.chance(3, 4));
  if (random_.coin()) settings.set_paused(random_.chance(1, 5));
  return settings;
}

// ---- The quota ----

// Snapshots of the smallest quota that a client may set would dominate a run, so this one is injected below the API. It
// leaves room for a few tasks, or is exceeded already.
void QueueOperator::schedule_quota_change() {
  context_.world.scheduler().schedule(context_.world.now() + random_.exponential(kMeanQuotaChangeInterval), [this] {
    if (context_.in_liveness_phase) return;
    NodeCluster& cluster = context_.cluster;
    const size_t node = cluster.leader();
    if (is_quota_tight()) {
      restore_quota();
    } else if (node != SIZE_MAX && cluster.service(node) != nullptr && !context_.world.machine(node).gate.is_frozen()) {
      const uint64_t used = api::live_bytes(cluster.server(node)->replica()->keyspace());
      cluster.service(node)->force_quota(1 + used * (80 + random_.below(30)) / 100);
    }
    schedule_quota_change();
  });
}

bool QueueOperator::is_quota_tight() const {
  const std::string quota = context_.idle.record(api::kQuotaRecordKey);
  return !quota.empty() && std::stoull(quota) < api::kQuotaBytesMin;
}

void QueueOperator::restore_quota() {
  v1::ChangeSettingsRequest request;
  request.mutable_settings()->set_quota_bytes(api::kQuotaBytesDefault);
  context_.cluster.call(context_.cluster.pick_server(), "/conclave.v1.Cluster/ChangeSettings", request);
}

void QueueOperator::lift_limits() {
  if (is_quota_tight()) restore_quota();
  // A server waits out the rate's window after each reload.
  const bool reloads = reloads_often(context_.knobs);
  for (const auto& [queue, settings] : context_.queues.history.all_settings()) {
    const double rate = settings.get("starts_per_second");
    if (rate == 0 || (rate >= kLivenessStartsPerSecondMin && !reloads)) continue;
    v1::UpdateQueue request;
    request.set_name(queue);
    request.mutable_settings()->set_starts_per_second(reloads ? 0 : 2 * kLivenessStartsPerSecondMin);
    context_.cluster.call(context_.cluster.pick_server(), "/conclave.v1.Queues/Update", request);
  }
}

}  // namespace conclave::sim
