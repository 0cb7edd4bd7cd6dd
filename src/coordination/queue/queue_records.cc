#include "coordination/queue/queue_records.h"

#include <fmt/format.h>

#include "coordination/pool/pool_records.h"

namespace conclave::coordination {
namespace {

constexpr uint8_t kFormatVersion = 1;
constexpr std::string_view kDeadLetterSuffix = ".dead";
constexpr std::string_view kNulSeparator("\0", 1);

// Returns whether a record with this create revision applies to the task.
bool record_applies_to(Revision created, const keyspace::KeyValue& task) {
  return created == Revision() || created == task.create;
}

}  // namespace

std::string queue_key(ByteView queue) {
  return concat({kQueueKeyPrefix, queue});
}
bool is_queue(const keyspace::View& view, ByteView name) {
  return view.get(queue_key(name)).has_value();
}
std::string dead_letter_queue_name(ByteView queue) {
  return concat({queue, kDeadLetterSuffix});
}

// ---- Consumers ----

std::string consumer_record_key(LeaseId lease) {
  return fmt::format("{}{:x}", kConsumerRecordPrefix, static_cast<uint64_t>(lease.value()));
}

std::optional<LeaseId> parse_consumer_record_key(ByteView record_key) {
  if (!record_key.starts_with(kConsumerRecordPrefix)) return std::nullopt;
  const std::optional<uint64_t> lease = parse_hex(record_key.substr(kConsumerRecordPrefix.size()));
  return lease ? std::optional(LeaseId(static_cast<int64_t>(*lease))) : std::nullopt;
}

std::string encode(const ConsumerRecord& record) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kFormatVersion);
  writer.varint(record.capacity);
  writer.fixed(static_cast<uint8_t>(record.once ? 1 : 0));
  writer.sized(record.worker);
  writer.varint(record.queues.size());
  for (const std::string& queue : record.queues) writer.sized(queue);
  return out;
}

bool decode(ByteView bytes, ConsumerRecord& out) {
  ByteReader reader(bytes);
  const uint8_t version = reader.fixed<uint8_t>();
  const uint64_t capacity = reader.varint();
  const uint8_t once = reader.fixed<uint8_t>();
  const ByteView worker = reader.sized();
  const uint64_t count = reader.varint();
  if (!reader.ok() || version != kFormatVersion || capacity == 0 || capacity > kTasksPerConsumerMax || once > 1 ||
      validate_worker_name(worker) || count == 0 || count > kQueuesPerConsumerMax) {
    return false;
  }
  ConsumerRecord record{.capacity = static_cast<uint32_t>(capacity), .once = once == 1, .worker = std::string(worker)};
  for (uint64_t i = 0; i < count && reader.ok(); ++i) record.queues.emplace_back(reader.sized());
  if (!reader.finished()) return false;
  out = std::move(record);
  return true;
}

// ---- Tasks ----

std::optional<TaskName> parse_task_record_key(ByteView record_key, std::string_view records) {
  if (!record_key.starts_with(records)) return std::nullopt;
  record_key.remove_prefix(records.size());
  const size_t zero = record_key.find('\0');
  if (zero == ByteView::npos || zero == 0 || zero + 1 == record_key.size()) return std::nullopt;
  return TaskName{.queue = record_key.substr(0, zero), .task = record_key.substr(zero + 1)};
}

std::string task_record_key(ByteView queue, ByteView task) {
  return concat({kTaskRecordPrefix, queue, kNulSeparator, task});
}

std::string encode(const TaskRecord& record) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kFormatVersion);
  writer.varint(static_cast<uint64_t>(record.created.value()));
  writer.varint(record.attempts);
  writer.sized(record.error);
  return out;
}

bool decode(ByteView bytes, TaskRecord& out) {
  ByteReader reader(bytes);
  const uint8_t version = reader.fixed<uint8_t>();
  const uint64_t created = reader.varint();
  const uint64_t attempts = reader.varint();
  const ByteView error = reader.sized();
  if (!reader.finished() || version != kFormatVersion || created > INT64_MAX || attempts > kTaskAttemptsMax ||
      error.size() > kTaskErrorBytesMax) {
    return false;
  }
  out = {.created = Revision(static_cast<int64_t>(created)),
         .attempts = static_cast<uint32_t>(attempts),
         .error = std::string(error)};
  return true;
}

TaskRecord task_record(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task) {
  const keyspace::Record* const found = view.system_record(task_record_key(queue, task.key.substr(queue.size() + 1)));
  TaskRecord record;
  if (found == nullptr || !decode(found->value, record) || !record_applies_to(record.created, task)) {
    return {.created = task.create};
  }
  return record;
}

std::string delay_record_key(ByteView queue, ByteView task) {
  return concat({kDelayRecordPrefix, queue, kNulSeparator, task});
}

std::string encode_delay_record(Revision created) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kFormatVersion);
  writer.varint(static_cast<uint64_t>(created.value()));
  return out;
}

std::optional<Revision> decode_delay_record(ByteView bytes) {
  ByteReader reader(bytes);
  const uint8_t version = reader.fixed<uint8_t>();
  const uint64_t created = reader.varint();
  if (!reader.finished() || version != kFormatVersion || created > INT64_MAX) return std::nullopt;
  return Revision(static_cast<int64_t>(created));
}

bool is_delayed(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task) {
  const keyspace::Record* const found = view.system_record(delay_record_key(queue, task.key.substr(queue.size() + 1)));
  const std::optional<Revision> created = found == nullptr ? std::nullopt : decode_delay_record(found->value);
  return created && record_applies_to(*created, task);
}

}  // namespace conclave::coordination
