#include "sim/coordination/pool_operator.h"

#include "coordination/work/pool_records.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

constexpr Duration kMeanPoolChangeInterval = std::chrono::milliseconds(150);

}  // namespace

void PoolOperator::start() {
  if (!context_.in_liveness_phase) {
    do_random_action();
  } else {
    // The workers of a deleted pool stay, and must get its items once it exists again.
    for (const auto& [record, value] : context_.idle.records()) {
      const std::optional<coordination::WorkerName> worker = coordination::parse_worker_record_key(record);
      if (!worker || context_.idle.keys().contains(coordination::pool_key(worker->pool))) continue;
      create_pool(context_.cluster.pick_server(), std::string(worker->pool));
      break;
    }
  }
  context_.world.scheduler().schedule(context_.world.now() + random_.exponential(kMeanPoolChangeInterval),
                                      [this] { start(); });
}

void PoolOperator::do_random_action() {
  const uint64_t draw = random_.below(34);
  const std::string pool = fmt::format("pool{}", random_.below(context_.knobs.pools));
  const std::string item = fmt::format("i{}", random_.below(context_.knobs.items));
  const std::string worker = fmt::format("w{}", random_.below(kWorkerNameCount));
  NodeCluster& cluster = context_.cluster;
  const size_t node = cluster.pick_server();
  const auto create_if_missing = [this, node, pool](const NodeResponse& answer) {
    if (answer.reason == "NO_POOL" && !context_.in_liveness_phase) create_pool(node, pool);
  };
  if (draw == 33) {
    update_pool(node, pool);
  } else if (draw == 32) {
    v1::RetryItems request;
    request.set_pool(pool);
    if (random_.coin()) request.set_item(item);
    cluster.call(node, "/conclave.v1.Pools/Retry", request);
  } else if (draw >= 16) {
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
  } else if (draw == 1 && random_.chance(1, 4)) {
    v1::DeletePool request;
    request.set_name(pool);
    cluster.call(node, "/conclave.v1.Pools/Delete", request);
  } else {
    create_pool(node, pool);
  }
}

void PoolOperator::create_pool(size_t node, const std::string& pool) {
  v1::CreatePool request;
  request.set_name(pool);
  request.mutable_settings()->set_delay_ms(static_cast<uint32_t>(to_milliseconds(context_.knobs.pool_delay)));
  request.mutable_settings()->set_rejoin_ms(static_cast<uint32_t>(to_milliseconds(context_.knobs.pool_rejoin_delay)));
  context_.cluster.call(node, "/conclave.v1.Pools/Create", request);
}

void PoolOperator::tune_pool(size_t node, const std::string& pool) {
  v1::TunePool request;
  request.set_pool(pool);
  if (random_.chance(1, 4)) request.set_moves_per_minute(random_.coin() ? 0 : 600);
  v1::ItemWeight& weight = *request.add_weights();
  weight.set_item(fmt::format("i{}", random_.below(context_.knobs.items)));
  weight.set_weight(1 + static_cast<uint32_t>(random_.below(8)));
  context_.cluster.call(node, "/conclave.v1.Pools/Tune", request);
}

void PoolOperator::update_pool(size_t node, const std::string& pool) {
  if (!context_.knobs.changes_settings) return;
  if (random_.coin()) return tune_pool(node, pool);
  v1::UpdatePool request;
  request.set_name(pool);
  if (random_.coin()) request.set_delay_ms(random_.chance(1, 4) ? 0 : static_cast<uint32_t>(random_.below(6000)));
  if (random_.coin()) request.set_rejoin_ms(random_.coin() ? 0 : static_cast<uint32_t>(random_.below(6000)));
  context_.cluster.call(node, "/conclave.v1.Pools/Update", request);
}

}  // namespace conclave::sim
