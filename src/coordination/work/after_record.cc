#include "coordination/work/after_record.h"

#include <algorithm>
#include <utility>

#include "base/key_layout.h"
#include "base/key_strings.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

constexpr uint8_t kFormatVersion = 1;

std::string_view validate_awaited(const v1::After& after) {
  if (after.awaited().empty() || std::cmp_greater(after.awaited_size(), kAwaitedMax))
    return "a task awaits 1 to 16 names or prefixes";
  for (const v1::Awaited& awaited : after.awaited()) {
    const std::optional<PoolItemName> name = parse_item_key(awaited.name());
    if (!name) return "an awaited name is QUEUE/TASK, or QUEUE/PREFIX: with a final colon";
    if (const std::string_view fault = validate_task_name(name->pool, name->item); !fault.empty()) return fault;
    if (std::cmp_greater(std::max(awaited.count(), awaited.present()), kTasksPerQueueMax))
      return "a task awaits at most 1,000,000 with one prefix";
    for (const v1::Awaited& other : after.awaited()) {
      if (&other != &awaited && AwaitedName(awaited.name()).includes(other.name()))
        return "one awaited name or prefix includes another";
    }
  }
  return {};
}

}  // namespace

std::string_view validate_after(const TaskName& name, const v1::After& after) {
  if (const std::string_view fault = validate_awaited(after); !fault.empty()) return fault;
  const std::string key = item_key(name.queue, name.task);
  for (const v1::Awaited& awaited : after.awaited()) {
    if (AwaitedName(awaited.name()).includes(key)) return "a task cannot await itself";
  }
  return {};
}

std::string encode_without_revision(const v1::After& after) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kFormatVersion);
  writer.fixed(static_cast<uint8_t>(after.runs_after_failures() ? 1 : 0));
  writer.varint(static_cast<uint64_t>(after.awaited_size()));
  for (const v1::Awaited& awaited : after.awaited()) {
    writer.sized(awaited.name());
    writer.varint(awaited.count());
    writer.varint(awaited.present());
  }
  return out;
}

std::optional<AfterRecord> decode_after_record(ByteView bytes) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  const auto flags = reader.fixed<uint8_t>();
  const uint64_t size = reader.varint();
  if (version != kFormatVersion || flags > 1 || size > kAwaitedMax) return std::nullopt;
  AfterRecord record;
  record.after.set_runs_after_failures(flags == 1);
  for (uint64_t at = 0; at < size; ++at) {
    v1::Awaited& awaited = *record.after.add_awaited();
    awaited.set_name(std::string(reader.sized()));
    const uint64_t count = reader.varint();
    const uint64_t present = reader.varint();
    if (std::max(count, present) > UINT32_MAX) return std::nullopt;
    awaited.set_count(static_cast<uint32_t>(count));
    awaited.set_present(static_cast<uint32_t>(present));
  }
  const uint64_t as_of = reader.varint();
  if (!reader.finished() || as_of > INT64_MAX || !validate_awaited(record.after).empty()) return std::nullopt;
  record.as_of = Revision(static_cast<int64_t>(as_of));
  return record;
}

std::optional<v1::After> find_after(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task) {
  const keyspace::Record* const found = record_of_task(view, kAfterRecordPrefix, queue, task);
  std::optional<AfterRecord> record = found == nullptr ? std::nullopt : decode_after_record(found->value);
  if (!record || task.mod > record->as_of) return std::nullopt;
  return std::move(record->after);
}

void add_after(const TaskName& name, const v1::After& after, CommandBuilder& command) {
  command.put_record_with_revision(record_key_of_task(kAfterRecordPrefix, name), encode_without_revision(after));
}

// ---- One awaited name ----

std::string AwaitedName::end_of(ByteView begin) const {
  if (!is_prefix()) return {};
  std::string end(begin);
  ++end.back();
  return end;
}

int64_t AwaitedName::count_tasks(const keyspace::View& view) const {
  return view.count(keyspace::KeyRange::of(name_, end_of(name_)));
}

bool AwaitedName::is_finished(const keyspace::View& view) const {
  if (count_tasks(view) > 0) return false;
  const std::string owners = concat({kOwnershipKeyPrefix, name_});
  return view.count(keyspace::KeyRange::of(owners, end_of(owners))) == 0;
}

std::optional<keyspace::KeyValue> AwaitedName::first_task(const keyspace::View& view) const {
  if (!is_prefix()) return view.get(name_);
  std::optional<keyspace::KeyValue> first;
  (void)view.scan(keyspace::KeyRange::of(name_, end_of(name_)), 2, [&](const keyspace::KeyValue& task) {
    first = task;
    return false;
  });
  return first;
}

void AwaitedName::require_finished(CommandBuilder& command) const {
  command.if_none_created_after(name_, end_of(name_), Revision());
}

std::optional<std::string> AwaitedName::scan_ends(const keyspace::View& view, ByteView from, size_t count,
                                                  const Visit& visit) const {
  if (!is_prefix()) {
    const std::optional<EndRecord> record = find_end_record(view, {.queue = queue(), .task = task()});
    return !record || visit(task(), *record) ? std::nullopt : std::optional(std::string(task()));
  }
  const std::string records = record_key_of_task(kResultTimerPrefix, {.queue = queue(), .task = {}});
  std::optional<std::string> next;
  view.scan_records(
      concat({records, task()}), concat({records, from}), count + 1, [&](ByteView key, const keyspace::Record& stored) {
        const ByteView name = key.substr(records.size());
        const std::optional<EndRecord> record = decode_end_record(stored.value);
        const bool applies = record && view.last_change(JoinedKey(queue(), "/", name)) <= record->ended_at;
        if (count-- == 0 || (applies && !visit(name, *record))) next = name;
        return !next;
      });
  return next;
}

uint64_t EndCount::missing_of(const v1::Awaited& awaited) const {
  if (!AwaitedName(awaited.name()).is_prefix()) return all == 0 ? 1 : 0;
  return std::max(std::max<uint64_t>(awaited.count(), children) - children,
                  std::max<uint64_t>(awaited.present(), all) - all);
}

}  // namespace conclave::coordination
