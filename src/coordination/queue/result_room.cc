#include "coordination/queue/result_room.h"

#include <algorithm>

#include "coordination/work/pool_records.h"
#include "coordination/work/task_attachments.h"

namespace conclave::coordination {
namespace {

constexpr int64_t kQuotaPerResultsShare = 4;
constexpr int64_t kQuotaPerLastRoom = 128;
constexpr int64_t kHeldPerFreeByteMax = 8;
constexpr auto kReservedBytesPerTask =
    static_cast<int64_t>(kResultBytesMax + kPoolNameBytesMax + kItemNameBytesMax + 2 * keyspace::kRecordOverheadBytes);
constexpr int64_t kUnlimitedRoom = INT64_MAX;

int64_t own_quota_of(const keyspace::Namespace* space) {
  return space == nullptr
             ? 0
             : static_cast<int64_t>(std::min<uint64_t>(space->limit(keyspace::Limit::kStoredBytes), INT64_MAX));
}

int64_t stored_bytes_of(const keyspace::KeyValue& task) {
  return keyspace::Usage::of_key(task.key, task.value.size()).stored_bytes;
}

}  // namespace

ResultRoom::ResultRoom(const keyspace::View& view, const ClusterQuota& cluster)
    : view_(view), cluster_(cluster), held_without_quota_(view.task_outputs().total().results) {
  for (const auto& [name, space] : view.namespaces().all()) {
    if (own_quota_of(&space) > 0) held_without_quota_ -= space.usage.outputs.results;
  }
}

void ResultRoom::reserve(ByteView queue, size_t tasks) {
  const int64_t bytes = static_cast<int64_t>(tasks) * kReservedBytesPerTask;
  const keyspace::Namespace* const space = view_.namespaces().of_name(queue);
  auto found = reserved_by_queue_.find(queue);
  if (found == reserved_by_queue_.end()) found = reserved_by_queue_.try_emplace(std::string(queue)).first;
  found->second += bytes;
  reserved_by_namespace_[id_of(space)] += bytes;
  reserved_ += bytes;
  if (own_quota_of(space) == 0) held_without_quota_ += bytes;
}

int64_t ResultRoom::held_by(ByteView queue) const {
  const auto reserved = reserved_by_queue_.find(queue);
  return view_.task_outputs().of_queue(queue).results + (reserved == reserved_by_queue_.end() ? 0 : reserved->second);
}

int64_t ResultRoom::held_by_namespace_of(ByteView queue) const {
  const keyspace::Namespaces& namespaces = view_.namespaces();
  const keyspace::Namespace* const space = namespaces.of_name(queue);
  const auto reserved = reserved_by_namespace_.find(id_of(space));
  const int64_t stored = space != nullptr ? space->usage.outputs.results
                                          : view_.task_outputs().total().results - namespaces.total().outputs.results;
  return stored + (reserved == reserved_by_namespace_.end() ? 0 : reserved->second);
}

ResultRoom::Share ResultRoom::share_of(const keyspace::View& view, const ClusterQuota& cluster, ByteView queue) {
  const keyspace::Namespace* const space = view.namespaces().of_name(queue);
  if (const int64_t quota = own_quota_of(space); quota > 0)
    return {.owner = id_of(space), .bytes = quota / kQuotaPerResultsShare};
  return {.bytes = cluster.quota_bytes / kQuotaPerResultsShare};
}

int64_t ResultRoom::room_in_share(ByteView queue) const {
  const int64_t held = held_by_namespace_of(queue);
  const int64_t left_to_siblings = held_by(queue) / kHeldPerFreeByteMax;
  if (const int64_t quota = own_quota_of(view_.namespaces().of_name(queue)); quota > 0)
    return quota / kQuotaPerResultsShare - held - left_to_siblings;
  if (cluster_.quota_bytes == 0) return kUnlimitedRoom;
  return cluster_.quota_bytes / kQuotaPerResultsShare - held_without_quota_ - held / kHeldPerFreeByteMax -
         left_to_siblings;
}

int64_t ResultRoom::room_of(ByteView queue) const {
  // Only running its tasks frees a cluster that a backlog has filled.
  if (cluster_.is_full) return kUnlimitedRoom;
  if (cluster_.quota_bytes == 0) return room_in_share(queue);
  const int64_t left_to_others = std::min((held_by_namespace_of(queue) + held_by(queue)) / kHeldPerFreeByteMax,
                                          cluster_.quota_bytes / kQuotaPerLastRoom);
  return std::min(room_in_share(queue), free_bytes() - left_to_others);
}

bool ResultRoom::may_start_to_free_room(ByteView queue, const keyspace::KeyValue& task) const {
  if (room_in_share(queue) <= 0) return false;
  const int64_t freed = stored_bytes_of(task);
  if (freed >= kReservedBytesPerTask) return true;
  // Later results may be larger than the average so far, so a part of the last room stays free for other teams.
  const keyspace::OutputBytes kept = view_.task_outputs().of_queue(queue);
  return freed * kept.result_count >= kept.results && free_bytes() > cluster_.quota_bytes / kQuotaPerLastRoom / 4;
}

bool ResultRoom::fits_into_full_cluster(ByteView queue, const keyspace::KeyValue& task, size_t result_bytes) const {
  // Other reports are in flight, on this server and on others.
  constexpr int64_t kReportsInFlight = 64;
  const auto bytes = static_cast<int64_t>(task.key.size() + result_bytes + keyspace::kRecordOverheadBytes);
  if (bytes <= stored_bytes_of(task)) return true;
  return room_in_share(queue) > 0 && cluster_.stored_bytes + bytes * kReportsInFlight <= cluster_.quota_bytes;
}

int64_t ResultRoom::limit_of(ByteView queue) const {
  const int64_t room = room_of(queue);
  if (room == kUnlimitedRoom) return 0;
  // Each byte that the queue stores also raises what it must leave to its siblings and to other namespaces.
  return std::max<int64_t>(1, held_by(queue) + room / (kHeldPerFreeByteMax + 2) * kHeldPerFreeByteMax);
}

}  // namespace conclave::coordination
