#include "keyspace/tables/task_outputs.h"

#include "keyspace/tables/namespaces.h"

namespace conclave::keyspace {

OutputBytes OutputBytes::of_record(ByteView key, size_t value_bytes) {
  const auto bytes = static_cast<int64_t>(key.size() + value_bytes + kRecordOverheadBytes);
  if (has_prefix(key, kResultKind)) return {.results = bytes, .result_count = 1};
  return {.stack_traces = has_prefix(key, kStackTraceKind) ? bytes : 0};
}

OutputBytes TaskOutputs::of_queue(ByteView queue) const {
  const auto found = by_queue_.find(queue);
  return found == by_queue_.end() ? OutputBytes() : found->second;
}

void TaskOutputs::add_record(ByteView key, size_t value_bytes, int64_t times) {
  const OutputBytes bytes = OutputBytes::of_record(key, value_bytes);
  if (bytes == OutputBytes()) return;
  total_.add(bytes, times);
  key.remove_prefix((bytes.results > 0 ? kResultKind : kStackTraceKind).size());
  const ByteView queue = key.substr(0, key.find('\0'));
  auto found = by_queue_.find(queue);
  if (found == by_queue_.end()) found = by_queue_.try_emplace(std::string(queue)).first;
  found->second.add(bytes, times);
  if (found->second == OutputBytes()) by_queue_.erase(found);
}

}  // namespace conclave::keyspace
