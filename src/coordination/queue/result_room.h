// Decides whether a task of a queue that keeps results may start. A worker's report is never refused, so the room for
// its result is set aside when it starts, and a queue whose results take too much gets no new starts.
//
// The results of a namespace may take a quarter of its quota. Those of all namespaces without a quota share a quarter
// of the cluster's. None may take the cluster's last free room, unless its task frees as much.
//
// Within each of these limits, a holder stops once it has eight times what is still free. So the largest holder stops
// first, and some room is always left for a smaller one: for the other namespaces, and for the other queues of its own.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>

#include "base/bytes.h"
#include "base/key_strings.h"
#include "coordination/common/sessions_backend.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class ResultRoom {
 public:
  ResultRoom(const keyspace::View& view, const ClusterQuota& cluster);

  // Sets room aside for the largest results of that many running tasks.
  void reserve(ByteView queue, size_t tasks);
  [[nodiscard]] bool may_start(ByteView queue) const { return room_of(queue) > 0; }
  // Returns whether a task may start although the cluster is nearly full, because it is likely to free more than its
  // result takes. Otherwise a backlog that has filled the cluster would keep itself from running.
  [[nodiscard]] bool may_start_to_free_room(ByteView queue, const keyspace::KeyValue& task) const;
  // A full cluster starts tasks without setting room aside, so each result must find room when it comes.
  [[nodiscard]] bool fits_into_full_cluster(ByteView queue, const keyspace::KeyValue& task, size_t result_bytes) const;
  // Returns about how many bytes of results the queue can have before it is held back, or zero if there is no limit.
  [[nodiscard]] int64_t limit_of(ByteView queue) const;

  struct Share {
    keyspace::NamespaceId owner;  // unset for the one that the namespaces without a quota have together
    int64_t bytes = 0;            // zero means no limit
  };
  [[nodiscard]] static Share share_of(const keyspace::View& view, const ClusterQuota& cluster, ByteView queue);

 private:
  [[nodiscard]] int64_t room_of(ByteView queue) const;
  [[nodiscard]] int64_t room_in_share(ByteView queue) const;
  [[nodiscard]] int64_t held_by_namespace_of(ByteView queue) const;
  [[nodiscard]] int64_t free_bytes() const { return cluster_.quota_bytes - cluster_.stored_bytes - reserved_; }
  [[nodiscard]] int64_t held_by(ByteView queue) const;

  const keyspace::View& view_;
  ClusterQuota cluster_;
  std::map<std::string, int64_t, KeyLess> reserved_by_queue_;
  std::map<keyspace::NamespaceId, int64_t> reserved_by_namespace_;
  int64_t reserved_ = 0;
  int64_t held_without_quota_ = 0;  // the stored and reserved bytes of the namespaces that have no quota
};

}  // namespace conclave::coordination
