#include "coordination/session/parked_operations.h"

namespace conclave::coordination {

void ParkedOperations::remove(const std::string& key, SessionAndSequence operation) {
  const auto found = operations_by_key_.find(key);
  if (found == operations_by_key_.end()) return;
  found->second.erase(operation);
  if (found->second.empty()) operations_by_key_.erase(found);
}

std::set<ParkedOperations::SessionAndSequence> ParkedOperations::take_waiting_for(const std::string& key) {
  auto found = operations_by_key_.extract(key);
  if (found.empty()) return {};
  return std::move(found.mapped());
}

void ParkedOperations::on_event(const keyspace::Version& event) {
  if (event.is_tombstone() && operations_by_key_.contains(event.key->bytes()))
    deleted_keys_.emplace_back(event.key->bytes());
}

std::vector<std::string> ParkedOperations::all_keys() const {
  std::vector<std::string> keys;
  keys.reserve(operations_by_key_.size());
  for (const auto& [key, operations] : operations_by_key_) keys.push_back(key);
  return keys;
}

}  // namespace conclave::coordination
