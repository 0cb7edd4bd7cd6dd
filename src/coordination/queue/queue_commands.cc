#include "coordination/queue/queue_commands.h"

#include "coordination/pool/pool_records.h"
#include "coordination/queue/queue_records.h"

namespace conclave::coordination {

bool add_task_retry(const keyspace::View& view, ByteView queue, ByteView task, CommandBuilder& command) {
  const std::string key = item_key(queue, task);
  const std::string owner = ownership_key(queue, task);
  const std::string dead = dead_letter_queue_name(queue);
  const std::string dead_key = item_key(dead, task);
  const std::string record = task_record_key(queue, task);
  if (const auto buried = view.get(dead_key); buried && !buried->lease.is_set() && !view.get(key)) {
    command.if_mod_revision(dead_key, buried->mod)
        .if_create_revision(key, Revision())
        .if_create_revision(ownership_key(dead, task), {});
    command.erase(dead_key).erase_record(task_record_key(dead, task)).put(key, buried->value, {});
    return true;
  }
  if (!view.get(key) || view.get(owner) || view.system_record(record) == nullptr) return false;
  command.if_create_revision(owner, Revision()).erase_record(record);
  const std::string later = delay_record_key(queue, task);
  if (view.system_record(later) != nullptr) command.erase_record(later);
  return true;
}

std::string encode_delete_queue(const keyspace::View& view, ByteView queue) {
  const std::string key = queue_key(queue);
  const std::optional<keyspace::KeyValue> found = view.get(key);
  return CommandBuilder().if_mod_revision(key, found ? found->mod : Revision()).erase(key).build();
}

}  // namespace conclave::coordination
