// A program on the production session core that works on one of the families' queues, and enqueues families.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/random.h"
#include "client/core/owned_items.h"
#include "sim/families/check.h"
#include "sim/region/session_link.h"

namespace conclave::sim {

class FamilyClient {
 public:
  // `check` must outlive the client.
  FamilyClient(std::string queue, Random random, FamilyCheck& check)
      : queue_(std::move(queue)), random_(random), check_(check) {}

  // `region` is null while no cluster runs. Once it is not `is_active`, it enqueues no family and fails no task.
  void step(Instant now, Region* region, bool is_active);
  void begin_session(Instant now);
  void cut_off(Instant until) { link_.cut_off(until); }

 private:
  void handle(Instant now, const client::SessionEvent& event);
  void enqueue_children(Instant now);
  void add_parent(const Family& family, v1::EnqueueMany& enqueue) const;
  void work_on_child(Instant now, Region& region, const client::PoolItem& task, bool is_active);
  void work_on_parent(Instant now, Region& region, const client::PoolItem& task);
  void end_task(Instant now, const client::PoolItem& task, bool is_done, bool is_final = false);

  const std::string queue_;
  Random random_;
  FamilyCheck& check_;
  RegionLink link_;
  std::unique_ptr<client::SessionCore> session_;
  std::optional<client::OperationId> consuming_;
  client::OwnedItems tasks_;
  std::map<client::OperationId, Family> families_without_parent_;
  std::map<std::pair<std::string, int64_t>, std::shared_ptr<RegionCall>> readings_;  // by the parent's name and token
};

}  // namespace conclave::sim
