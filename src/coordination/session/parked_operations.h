// Indexes the operations that wait for a key to be deleted, such as a join that waits for a member's name to be free.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>
#include "base/types.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class ParkedOperations {
 public:
  using SessionAndSequence = std::pair<SessionId, uint64_t>;

  [[nodiscard]] bool empty() const { return operations_by_key_.empty(); }
  void add(const std::string& key, SessionAndSequence operation) { operations_by_key_[key].insert(operation); }
  void remove(const std::string& key, SessionAndSequence operation);
  // Removes and returns the operations that wait for `key`.
  [[nodiscard]] std::set<SessionAndSequence> take_waiting_for(const std::string& key);

  void on_event(const keyspace::Version& event);
  // Returns the awaited keys that were deleted since the last call.
  [[nodiscard]] std::vector<std::string> take_deleted_keys() { return std::exchange(deleted_keys_, {}); }
  [[nodiscard]] std::vector<std::string> all_keys() const;

 private:
  std::map<std::string, std::set<SessionAndSequence>, std::less<>> operations_by_key_;
  std::vector<std::string> deleted_keys_;
};

}  // namespace conclave::coordination
