#include "sim/coordination/session_clients.h"

#include "coordination/pool/pool_records.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

using std::chrono::seconds;

constexpr Duration kMeanManualDeletionInterval = seconds(4);
constexpr Duration kPoolQuietPeriod = seconds(2);
constexpr Duration kMeanOperatorInterval = seconds(1);
constexpr Duration kMeanPoolChangeInterval = std::chrono::milliseconds(150);
constexpr Duration kMeanQueueChangeInterval = std::chrono::milliseconds(100);

}  // namespace

// Logs the committed changes to claims and sessions.
class SessionClients::HistoryLogger final : public NodeCheck::Observer {
 public:
  explicit HistoryLogger(const SessionContext& context) : context_(context) {}
  void on_command(const NodeCheck::AppliedCommand& command) override { command_header_ = command.header; }
  void on_event(int64_t revision, const NodeCheck::Event& event) override {
    if (ClaimHistory::name_of(event.key).empty()) return;
    context_.log_verbose(fmt::format("revision {}: {} {} '{}' on {:x} by {:x}/{} in term {}", revision,
                                     event.is_put ? "put" : "deleted", event.key, event.value, event.lease.value(),
                                     command_header_.session.value(), command_header_.sequence, command_header_.term));
  }
  void on_lease_ended(LeaseId lease, bool expired) override {
    context_.log_verbose(fmt::format("{:x} {}", lease.value(), expired ? "has expired" : "was revoked"));
  }

 private:
  const SessionContext& context_;
  keyspace::CommandHeader command_header_;
};

SessionClients::SessionClients(World& world, NodeCluster& cluster, NodeCheck& check, LockCheck& etcd_lock_check,
                               const NodeKnobs& knobs, RunResult& result)
    : layers_check_(check, etcd_lock_check,
                    {.unbounded_clock_drift = world.parameters().enabled[FaultKind::kDriftBeyondBound]}),
      group_check_(check),
      pool_check_(check, {.unbounded_clock_drift = world.parameters().enabled[FaultKind::kDriftBeyondBound],
                          .delay = knobs.pool_delay}),
      queue_check_(check, {.unbounded_clock_drift = world.parameters().enabled[FaultKind::kDriftBeyondBound]}),
      context_{.world = world,
               .cluster = cluster,
               .knobs = knobs,
               .result = result,
               .layers = layers_check_,
               .groups = group_check_,
               .pools = pool_check_,
               .queues = queue_check_,
               .random = world.decisions().generator("node.sessions")},
      operator_(context_, world.decisions().generator("node.sessions.operator")) {
  if (NodeServer::is_verbose()) {
    history_logger_ = std::make_unique<HistoryLogger>(context_);
    check.add_observer(*history_logger_);
  }
  for (uint64_t i = 0; i < knobs.session_clients; ++i) {
    processes_.push_back(std::make_unique<SessionProcess>(context_, i, context_.random.fork()));
  }
  for (uint64_t i = 0; i < knobs.group_watchers; ++i) {
    watchers_.push_back(std::make_unique<GroupWatcher>(world, cluster, group_check_, context_.random.fork(),
                                                       fmt::format("group{}", i % knobs.groups)));
  }
}

SessionClients::~SessionClients() = default;

void SessionClients::start() {
  for (const auto& process : processes_) process->start();
  for (const auto& watcher : watchers_) watcher->start();
  if (context_.knobs.pools > 0) mutate_pools();
  if (context_.knobs.queues > 0) mutate_queues();
  if (processes_.empty() || context_.knobs.client_fault_interval == Duration()) return;
  delete_claim_or_session();
  run_operator_action();
}

SessionOwner* SessionClients::draw_owner() {
  std::vector<SessionOwner*> able;
  for (const auto& process : processes_) {
    for (const auto& owner : process->owners()) {
      if (!owner->is_over()) able.push_back(owner.get());
    }
  }
  return able.empty() ? nullptr : able[context_.random.below(able.size())];
}

void SessionClients::run_operator_action() {
  if (context_.in_liveness_phase) return;
  if (SessionOwner* owner = draw_owner()) operator_.do_random_action(*owner);
  context_.world.scheduler().schedule(context_.world.now() + context_.random.exponential(kMeanOperatorInterval),
                                      [this] { run_operator_action(); });
}

void SessionClients::delete_claim_or_session() {
  if (context_.in_liveness_phase) return;
  if (SessionOwner* drawn = draw_owner()) {
    SessionOwner& owner = *drawn;
    const size_t node = context_.cluster.pick_server();
    if (context_.random.chance(1, 4)) {
      ++context_.result.counts["sessions revoked by hand"];
      context_.cluster.revoke(node, LeaseId(owner.id()));
    } else if (const auto held = owner.draw_held_claim()) {
      ++context_.result.counts["claims deleted by hand"];
      context_.cluster.erase(node, ClaimHistory::key_of(held->name, owner.id()));
    }
  }
  context_.world.scheduler().schedule(context_.world.now() + context_.random.exponential(kMeanManualDeletionInterval),
                                      [this] { delete_claim_or_session(); });
}

void SessionClients::mutate_pools() {
  const uint64_t draw = context_.in_liveness_phase ? 0 : context_.random.below(32);
  const std::string pool = fmt::format("pool{}", context_.random.below(context_.knobs.pools));
  const std::string item = fmt::format("i{}", context_.random.below(context_.knobs.items));
  const std::string worker = fmt::format("w{}", context_.random.below(kWorkerNameCount));
  NodeCluster& cluster = context_.cluster;
  const size_t node = cluster.pick_server();
  const auto create_if_missing = [this, node, pool](const NodeResponse& answer) {
    if (answer.reason == "NO_POOL") create_pool(node, pool);
  };
  if (draw >= 16) {
    cluster.put(node, coordination::item_key(pool, item), NodeCheck::kRepeatableValuePrefix + cluster.next_value());
  } else if (draw >= 8) {
    cluster.erase(node, coordination::item_key(pool, item));
  } else if (draw >= 4) {
    v1::MoveItem request;
    request.set_pool(pool);
    request.set_item(item);
    request.set_to(worker);
    cluster.call(node, "/conclave.v1.Pools/Move", request, create_if_missing);
  } else if (draw >= 2) {
    v1::DrainWorker request;
    request.set_pool(pool);
    request.set_worker(worker);
    request.set_undo(draw == 3);
    cluster.call(node, "/conclave.v1.Pools/Drain", request, create_if_missing);
  } else if (draw == 1 && context_.random.chance(1, 4)) {
    v1::DeletePool request;
    request.set_name(pool);
    cluster.call(node, "/conclave.v1.Pools/Delete", request);
  } else {
    create_pool(node, pool);
  }
  context_.world.scheduler().schedule(context_.world.now() + context_.random.exponential(kMeanPoolChangeInterval),
                                      [this] { mutate_pools(); });
}

void SessionClients::create_pool(size_t node, const std::string& pool) {
  v1::CreatePool request;
  request.set_name(pool);
  request.mutable_settings()->set_delay_ms(static_cast<uint32_t>(to_milliseconds(context_.knobs.pool_delay)));
  request.mutable_settings()->set_rejoin_ms(static_cast<uint32_t>(to_milliseconds(context_.knobs.pool_rejoin_delay)));
  context_.cluster.call(node, "/conclave.v1.Pools/Create", request);
}

void SessionClients::mutate_queues() {
  if (context_.in_liveness_phase) return;
  const uint64_t draw = context_.random.below(16);
  const std::string queue = fmt::format("queue{}", context_.random.below(context_.knobs.queues));
  const std::string task = fmt::format("t{}", context_.random.below(context_.knobs.tasks));
  NodeCluster& cluster = context_.cluster;
  const size_t node = cluster.pick_server();
  if (draw >= 2) {
    cluster.put(node, coordination::item_key(queue, task), NodeCheck::kRepeatableValuePrefix + cluster.next_value());
  } else if (draw == 1) {
    cluster.erase(node, coordination::item_key(queue, task));
  } else {
    v1::RetryTasks request;
    request.set_queue(queue);
    request.set_task(task);
    cluster.call(node, "/conclave.v1.Queues/Retry", request);
  }
  context_.world.scheduler().schedule(context_.world.now() + context_.random.exponential(kMeanQueueChangeInterval),
                                      [this] { mutate_queues(); });
}

void SessionClients::begin_liveness_phase() {
  context_.in_liveness_phase = true;
  for (const auto& process : processes_) process->begin_liveness_phase();
  for (const auto& watcher : watchers_) watcher->begin_liveness_phase();
}

void SessionClients::reconnect_stranded_clients() {
  for (const auto& process : processes_) {
    if (process->server() != SIZE_MAX && !context_.cluster.is_caught_up(process->server())) process->switch_server();
  }
  for (const auto& watcher : watchers_) {
    if (watcher->server() != SIZE_MAX && !context_.cluster.is_caught_up(watcher->server())) watcher->switch_server();
  }
  if (context_.in_liveness_phase) close_if_idle();
}

// Closes all sessions together once all are idle, so that observers can first catch up with the final state.
void SessionClients::close_if_idle() {
  for (const auto& process : processes_) {
    for (const auto& owner : process->owners()) {
      if (!owner->is_over() && (!owner->is_idle() || !owner->describe_stale_membership().empty())) return;
    }
  }
  if (!layers_check_.leaders().describe_lagging_observer().empty() ||
      !layers_check_.describe_unnotified_client().empty())
    return;
  if (!describe_pool_activity().empty() || !queue_check_.describe_pending_assignment().empty()) return;
  for (const auto& process : processes_) {
    process->step([&process] {
      for (const auto& owner : process->owners()) owner->close();
    });
  }
}

// Returns "" once all pool items are assigned and the leader has stopped making changes.
std::string SessionClients::describe_pool_activity() const {
  if (context_.knobs.pools == 0) return {};
  if (std::string why = pool_check_.describe_pending_assignment(); !why.empty()) return why;
  return context_.world.now() < pool_check_.last_leader_write_at() + kPoolQuietPeriod
             ? "the leader is still reassigning pool items"
             : "";
}

std::string SessionClients::describe_pending_work() const {
  if (processes_.empty()) return {};
  bool are_over = true;
  for (const auto& process : processes_) {
    for (const auto& owner : process->owners()) {
      are_over = are_over && owner->is_over();
      if (owner->is_over()) continue;
      if (!owner->is_idle()) return process->describe() + ": " + owner->describe();
      if (const std::string misled = owner->describe_stale_membership(); !misled.empty()) return misled;
    }
  }
  for (const auto& watcher : watchers_) {
    if (const std::string behind = watcher->describe_lag(); !behind.empty()) return behind;
  }
  if (are_over) return layers_check_.describe_unfinished_work();
  if (const std::string behind = layers_check_.leaders().describe_lagging_observer(); !behind.empty()) return behind;
  if (const std::string pools = describe_pool_activity(); !pools.empty()) return pools;
  if (const std::string queues = queue_check_.describe_pending_assignment(); !queues.empty()) return queues;
  const std::string not_told = layers_check_.describe_unnotified_client();
  return not_told.empty() ? "sessions have not closed yet" : not_told;
}

void SessionClients::count(RunResult& result) const {
  if (processes_.empty()) return;
  result.counts["claims granted to sessions"] = layers_check_.granted();
  result.counts["locks held back"] = layers_check_.delayed_lock_count();
  result.counts["leaders seen"] = layers_check_.leaders().leaders_seen();
  result.counts["vacancies seen"] = layers_check_.leaders().vacancies_seen();
  result.counts["leaders that may have been missed"] = layers_check_.leaders().skip_count();
  result.counts["elections judged"] = layers_check_.candidates().elections();
  result.counts["candidates passed over"] = layers_check_.candidates().passed_over_count();
  result.counts["candidates back from the line"] = layers_check_.candidates().restored_candidacy_count();
  result.counts["sessions killed"] = layers_check_.operators().killed_session_count();
  result.counts["claims forced"] = layers_check_.operators().forced();
  if (context_.knobs.groups > 0) {
    result.counts["members joined"] = group_check_.joins();
    result.counts["members replaced"] = group_check_.replacements();
    result.counts["changes told to watchers of groups"] = group_check_.changes_delivered();
  }
  if (context_.knobs.pools > 0) {
    result.counts["items given to workers"] = pool_check_.grants();
    result.counts["items asked back"] = pool_check_.return_request_count();
    result.counts["late writes refused by token"] = pool_check_.refused_write_count();
  }
  if (context_.knobs.queues > 0) {
    result.counts["tasks handed out"] = queue_check_.assigned_count();
    result.counts["tasks done"] = queue_check_.done();
    result.counts["tasks ended by a transaction"] = queue_check_.done_by_transaction_count();
    result.counts["tasks moved to a dead queue"] = queue_check_.dead_lettered_count();
  }
  result.counts["owners told that they were forced"] = layers_check_.operators().force_notification_count();
}

}  // namespace conclave::sim
