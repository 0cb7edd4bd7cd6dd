#include "coordination/queue/on_dead.h"

#include <algorithm>
#include <string_view>

#include <fmt/format.h>

#include "base/feature_levels.h"
#include "base/key_layout.h"
#include "base/mark.h"
#include "base/to_text.h"
#include "coordination/common/recipe.h"
#include "coordination/common/sessions_backend.h"
#include "coordination/names/name_owners.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/task_attachments.h"
#include "keyspace/common/digest.h"

namespace conclave::coordination {
namespace {

constexpr uint8_t kFormatVersion = 1;
constexpr std::string_view kOriginQueueHeader = "conclave-origin-queue";

std::string on_dead_record_key(ByteView queue) {
  return concat({"on-dead/", queue});
}

bool share_namespace(const keyspace::View& view, ByteView queue, ByteView target) {
  return view.namespaces().of_name(target) == view.namespaces().of_name(queue);
}

// Few queues have the setting, and parsing takes microseconds.
std::string on_dead_in(ByteView settings) {
  return settings.contains("on_dead") ? decode_queue_settings(settings).on_dead() : "";
}

void add_header(std::string_view name, std::string_view value, Headers& headers) {
  v1::Header& header = *headers.Add();
  header.set_name(std::string(name));
  header.set_value(std::string(value));
}

}  // namespace

std::string encode(const OnDeadRecord& record) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kFormatVersion);
  writer.sized(record.setter);
  return out;
}

bool decode(ByteView bytes, OnDeadRecord& out) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  out.setter = reader.sized();
  return reader.finished() && version == kFormatVersion && !out.setter.empty();
}

std::string setter_of_on_dead(const keyspace::View& view, ByteView queue) {
  const keyspace::Record* const stored = view.system_record(on_dead_record_key(queue));
  OnDeadRecord record;
  return stored != nullptr && decode(stored->value, record) ? record.setter : "";
}

void add_setter_of_on_dead(const keyspace::View& view, ByteView queue, std::string_view setter,
                           CommandBuilder& command) {
  const std::string key = on_dead_record_key(queue);
  // A takeover changes only the record. Without this guard, its user could become the setter of another's new target.
  command.if_record_written_at(key, written_at(view, key));
  if (!setter.empty() && feature_level_of(view) >= kSettersFeatureLevel) {
    command.put_record(key, encode(OnDeadRecord{.setter = std::string(setter)}), {});
  } else if (view.system_record(key) != nullptr) {
    command.erase_record(key);
  }
}

std::optional<DetailedRefusal> denial_of_on_dead(const access::Check& user, ByteView queue, ByteView target) {
  const bool may_read = access::Check(user).require_read_tasks(queue).allows();
  if (may_read && access::Check(user).require_write_below(target).allows()) return std::nullopt;
  return DetailedRefusal{reason::kPermissionDenied,
                         fmt::format("on_dead needs the permission to {} the tasks of {}", may_read ? "write" : "read",
                                     to_short_text(may_read ? target : queue)),
                         keyspace::GrpcCode::kPermissionDenied};
}

std::optional<DetailedRefusal> refusal_of_on_dead(const keyspace::View& view, ByteView queue, ByteView target) {
  if (feature_level_of(view) < kAwaitingTasksFeatureLevel)
    return DetailedRefusal{reason::kNotYet, "on_dead needs feature level 13: upgrade every server"};
  if (target == queue || target.ends_with(kDeadSide) || !share_namespace(view, queue, target)) {
    return DetailedRefusal{reason::kInvalidRequest,
                           fmt::format("on_dead must name another queue in the namespace of '{}', and no dead letters",
                                       to_short_text(queue)),
                           keyspace::GrpcCode::kInvalidArgument};
  }
  return refusal_of_queue(view, target);
}

v1::QueueDescription::Suspension suspension_of_on_dead(const SessionsBackend& backend, ByteView queue,
                                                       ByteView target) {
  if (target.empty()) return v1::QueueDescription::NOT_SUSPENDED;
  const keyspace::View& view = backend.view();
  // A copy would escape the other namespace's limits, and could change it in the middle of a move.
  if (!share_namespace(view, queue, target)) return v1::QueueDescription::OTHER_NAMESPACE;
  const std::string setter = setter_of_on_dead(view, queue);
  if (!setter.empty() && denial_of_on_dead(backend.check_user(setter), queue, target))
    return v1::QueueDescription::NO_PERMISSION;
  const bool can_take = is_queue(view, target) && !refusal_of_on_dead(view, queue, target);
  return can_take ? v1::QueueDescription::NOT_SUSPENDED : v1::QueueDescription::NO_QUEUE;
}

void add_copy_on_dead(const SessionsBackend& backend, ByteView queue, const keyspace::KeyValue& task,
                      const TaskRecord& last_failure, CommandBuilder& command) {
  const keyspace::View& view = backend.view();
  const std::optional<keyspace::KeyValue> declared = view.get(queue_key(queue));
  const std::string target = declared ? on_dead_in(declared->value) : "";
  if (target.empty() || suspension_of_on_dead(backend, queue, target) != v1::QueueDescription::NOT_SUSPENDED) return;
  Headers own;
  (void)decode_headers(find_headers(view, queue, task), own);
  // Two queues that name each other would pass a task back and forth for ever.
  if (std::ranges::any_of(own, [](const v1::Header& header) { return header.name() == kOriginQueueHeader; })) return;

  Headers origin;
  add_header(kOriginQueueHeader, queue, origin);
  add_header("conclave-origin-task", task_name_of(queue, task), origin);
  add_header("conclave-attempts", std::to_string(last_failure.attempts), origin);
  add_header("conclave-error", last_failure.error, origin);
  own.MergeFrom(origin);
  // Each version of a task dies only once.
  const std::string name = fmt::format("{:x}-{:016x}", task.mod.value(), keyspace::hash_bytes(task.key, 0));
  const std::string key = item_key(target, name);
  REACHED(queue_dead_task_copied);
  command.if_attached_to_lease(key, {}).put(key, task.value, {});
  add_headers({.queue = target, .task = name}, encode_headers(validate_headers(own).empty() ? own : origin), command);
}

std::string sender_of_dead_tasks(const keyspace::View& view, ByteView target) {
  std::string sender;
  const std::string end = claim_prefix_end(kQueueKeyPrefix);
  (void)view.scan(keyspace::KeyRange::of(kQueueKeyPrefix, end), SIZE_MAX, [&](const keyspace::KeyValue& queue) {
    if (on_dead_in(queue.value) == target) sender = queue.key.substr(kQueueKeyPrefix.size());
    return sender.empty();
  });
  return sender;
}

}  // namespace conclave::coordination
