// Encodes and decodes the keys and system records of queues (conclave/v1/queue.proto). Ownership keys are the same as
// for pools (pool_records.h).
//
//   QUEUE/TASK               a task, which is a user's key without a lease
//   /.conclave/queues/QUEUE  declares the queue; its value is "{}"
//   consumer/HEX             a record with a consumer's queues and capacity, on the session's lease
//   task/QUEUE\0TASK         a record with the task's failed attempts
//   later/QUEUE\0TASK        a record that delays the task until the record's lease expires
//   handed-out               a record that each leader command checks and rewrites, which serialises them
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// Queues are available from this feature level on (node/features.h).
inline constexpr uint64_t kQueuesFeatureLevel = 4;
inline constexpr size_t kQueuesMax = 1000;
inline constexpr size_t kQueuesPerConsumerMax = 32;
inline constexpr uint32_t kTasksPerConsumerMax = 1000;
inline constexpr int64_t kTasksPerQueueMax = 1'000'000;  // per queue
inline constexpr size_t kTaskBytesMax = size_t{64} << 10;
inline constexpr size_t kTaskErrorBytesMax = 256;
inline constexpr uint64_t kTaskDelayMsMax = uint64_t{30} * 24 * 3600 * 1000;
// A task moves to the dead-letter queue after this many failed attempts.
inline constexpr uint32_t kTaskAttemptsMax = 10;

inline constexpr std::string_view kQueueKeyPrefix = "/.conclave/queues/";
inline constexpr std::string_view kConsumerRecordPrefix = "consumer/";
inline constexpr std::string_view kTaskRecordPrefix = "task/";
inline constexpr std::string_view kDelayRecordPrefix = "later/";
inline constexpr std::string_view kQueueSequencerRecordKey = "handed-out";

[[nodiscard]] std::string queue_key(ByteView queue);
[[nodiscard]] bool is_queue(const keyspace::View& view, ByteView name);
// Returns the name of the queue's dead-letter queue.
[[nodiscard]] std::string dead_letter_queue_name(ByteView queue);

struct ConsumerRecord {
  uint32_t capacity = 1;
  bool once = false;
  std::string worker;
  std::vector<std::string> queues;  // highest priority first
  friend bool operator==(const ConsumerRecord&, const ConsumerRecord&) = default;
};
[[nodiscard]] std::string consumer_record_key(LeaseId lease);
// Returns nullopt if the key is not that of a consumer record.
[[nodiscard]] std::optional<LeaseId> parse_consumer_record_key(ByteView record_key);
[[nodiscard]] std::string encode(const ConsumerRecord& record);
[[nodiscard]] bool decode(ByteView bytes, ConsumerRecord& out);

struct TaskRecord {
  // The record applies only to the task with this create revision. Zero matches any task of that name.
  Revision created;
  uint32_t attempts = 0;  // the number of failed attempts
  std::string error;
  friend bool operator==(const TaskRecord&, const TaskRecord&) = default;
};
[[nodiscard]] std::string task_record_key(ByteView queue, ByteView task);
[[nodiscard]] std::string encode(const TaskRecord& record);
[[nodiscard]] bool decode(ByteView bytes, TaskRecord& out);
// Returns the task's record, or one with zero attempts if the task has none.
[[nodiscard]] TaskRecord task_record(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task);

[[nodiscard]] std::string delay_record_key(ByteView queue, ByteView task);
// A delay record stores the task's create revision, with the same meaning as TaskRecord::created.
[[nodiscard]] std::string encode_delay_record(Revision created);
[[nodiscard]] std::optional<Revision> decode_delay_record(ByteView bytes);
[[nodiscard]] bool is_delayed(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task);

// The two parts of the key of a task record or delay record.
struct TaskName {
  ByteView queue;
  ByteView task;
};
[[nodiscard]] std::optional<TaskName> parse_task_record_key(ByteView record_key, std::string_view records);

}  // namespace conclave::coordination
