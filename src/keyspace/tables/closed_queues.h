// The queues whose tasks only the servers may write (commands/name_owner.h). Each has the record closed/QUEUE, from
// feature level 13 on. This is an index of those records, because every put consults it.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "base/bytes.h"
#include "base/key_layout.h"
#include "keyspace/common/digest.h"

namespace conclave::keyspace {

inline constexpr std::string_view kClosedQueueRecordPrefix = "closed/";
// The record's values. The keys below QUEUE.dead/ are left out if they belong to a pool or to another namespace.
inline constexpr std::string_view kClosedWithoutDeadLetters = "\1";
inline constexpr std::string_view kClosedWithDeadLetters = "\2";

class ClosedQueues {
 public:
  [[nodiscard]] bool empty() const { return has_dead_letters_.empty(); }
  // Returns the closed queue whose tasks or dead letters lie directly below NAME/, as a part of `name`, or nothing.
  [[nodiscard]] ByteView owner_below(ByteView name) const {
    if (has_dead_letters_.contains(name)) return name;
    if (!name.ends_with(kDeadSide)) return {};
    name.remove_suffix(kDeadSide.size());
    const auto origin = has_dead_letters_.find(name);
    return origin != has_dead_letters_.end() && origin->second ? name : ByteView();
  }

  void set(ByteView queue, ByteView value) { has_dead_letters_[std::string(queue)] = value == kClosedWithDeadLetters; }
  void erase(ByteView queue) { has_dead_letters_.erase(std::string(queue)); }

 private:
  std::unordered_map<std::string, bool, KeyHash, std::equal_to<>> has_dead_letters_;
};

}  // namespace conclave::keyspace
