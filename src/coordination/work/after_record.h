// Encodes and decodes what a task awaits (After in conclave/v1/queue.proto), from feature level 13 on.
//
//   after/QUEUE\0TASK  ends with a revision, and applies until the task is put again
//
// No counter says how many awaited tasks are left, because any client of an open queue can delete one, and their
// completions would conflict. Their keys tell that they are finished, and their end records how.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "conclave/v1/queue.pb.h"
#include "coordination/common/command_builder.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/task_attachments.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

inline constexpr size_t kAwaitedMax = 16;
inline constexpr std::string_view kAfterRecordPrefix = "after/";

// Returns an error message if the task may not await this, or an empty string.
[[nodiscard]] std::string_view validate_after(const TaskName& name, const v1::After& after);
[[nodiscard]] std::string encode_without_revision(const v1::After& after);
struct AfterRecord {
  v1::After after;
  Revision as_of;
};
[[nodiscard]] std::optional<AfterRecord> decode_after_record(ByteView bytes);
// Returns nullopt if the task awaits nothing. A dead letter keeps its record only for its return.
[[nodiscard]] std::optional<v1::After> find_after(const keyspace::View& view, ByteView queue,
                                                  const keyspace::KeyValue& task);
// The record applies to the task as it is after this command.
void add_after(const TaskName& name, const v1::After& after, CommandBuilder& command);

// One name or prefix that a task awaits. It must be valid, and outlive this.
class AwaitedName {
 public:
  explicit AwaitedName(ByteView name) : name_(name), slash_(name.rfind('/')) {}

  [[nodiscard]] ByteView queue() const { return name_.substr(0, slash_); }
  [[nodiscard]] ByteView task() const { return name_.substr(slash_ + 1); }
  [[nodiscard]] bool is_prefix() const { return name_.ends_with(':'); }
  [[nodiscard]] bool includes(ByteView key) const { return is_prefix() ? key.starts_with(name_) : key == name_; }

  [[nodiscard]] int64_t count_tasks(const keyspace::View& view) const;
  // A task that a transaction has deleted gets its end record only when the leader deletes its ownership key.
  [[nodiscard]] bool is_finished(const keyspace::View& view) const;
  [[nodiscard]] std::optional<keyspace::KeyValue> first_task(const keyspace::View& view) const;
  void require_finished(CommandBuilder& command) const;
  // Visits up to `count` end records from the task `from` on, until `visit` returns false. Returns the task at which
  // to go on, or nullopt at the end.
  using Visit = std::function<bool(ByteView task, const EndRecord& record)>;
  [[nodiscard]] std::optional<std::string> scan_ends(const keyspace::View& view, ByteView from, size_t count,
                                                     const Visit& visit) const;

 private:
  // Returns the end of the range of keys, which is empty for a single task.
  [[nodiscard]] std::string end_of(ByteView begin) const;

  ByteView name_;
  size_t slash_;
};

// Counts the end records of one name or prefix.
struct EndCount {
  uint64_t all = 0;
  uint64_t children = 0;  // without their own children

  void add(const AwaitedName& awaited, ByteView task) {
    ++all;
    if (!task.substr(awaited.task().size()).contains(':')) ++children;
  }
  // Returns how many of the awaited tasks have left no record.
  [[nodiscard]] uint64_t missing_of(const v1::Awaited& awaited) const;
  bool operator==(const EndCount& other) const = default;
};

}  // namespace conclave::coordination
