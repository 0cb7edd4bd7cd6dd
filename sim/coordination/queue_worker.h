// A simulated queue consumer with a varying capacity. It completes each task (alone, with others, or by an etcd
// transaction), fails it, returns it, hangs, or crashes. It also enqueues tasks, with every option. It reports to
// QueueChecks.
#pragma once

#include <map>
#include <set>
#include <string>

#include "base/random.h"
#include "client/core/owned_items.h"
#include "client/core/session_core.h"
#include "sim/coordination/checks/queue_checks.h"
#include "sim/coordination/pool_worker.h"
#include "sim/node/node_server.h"
#include "sim/world/world.h"

namespace conclave::sim {

class NodeCluster;

class QueueWorker final : public OwnershipBeliefs::ClientView {
 public:
  QueueWorker(NodeCluster& cluster, const NodeKnobs& knobs, QueueChecks& checks, PoolWorker::Owner& owner,
              Random random)
      : cluster_(cluster), knobs_(knobs), checks_(checks), owner_(owner), random_(random) {}
  QueueWorker(const QueueWorker&) = delete;
  QueueWorker& operator=(const QueueWorker&) = delete;
  ~QueueWorker() override;

  // --- OwnershipBeliefs::ClientView
  [[nodiscard]] bool is_safe() const override;

  void do_random_action();
  void handle_event(const client::SessionEvent& event);
  // Makes the worker finish all its tasks from now on.
  void begin_liveness_phase();

 private:
  struct Task {
    std::string queue;
    client::PoolItem item;
  };
  void submit_request(v1::SessionRequest request, const std::string& queue);
  void enqueue();
  void enqueue_many();
  void enqueue_lasting_task();
  void add_guard(v1::EnqueueMany& enqueue);
  void draw_queues(google::protobuf::RepeatedPtrField<std::string>& queues);
  void subscribe_to_queues();
  void take_tasks();
  void apply_item_changes(const std::string& queue, const std::vector<client::OwnedItems::Change>& changes);
  void finish_task(const Task& task);
  void report(const Task& task, v1::SessionRequest request);
  void complete_together(const Task& task);
  void note_report(uint64_t operation, const Task& task);
  [[nodiscard]] v1::SessionRequest draw_failure(const Task& task);
  void complete_by_transaction(const Task& task);

  NodeCluster& cluster_;
  const NodeKnobs& knobs_;
  QueueChecks& checks_;
  PoolWorker::Owner& owner_;
  Random random_;
  bool is_cooperative_ = false;
  std::map<std::string, client::OwnedItems> tasks_by_queue_;  // keyed by queue name
  std::multimap<uint64_t, Task> pending_reports_;  // tasks whose result is being reported, keyed by operation id
  std::set<uint64_t> merged_reports_;
  std::map<std::string, client::PoolItem> last_lost_task_;  // by queue
};

}  // namespace conclave::sim
