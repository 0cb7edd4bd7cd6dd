#include "coordination/work/task_attachments.h"

#include <algorithm>
#include <chrono>
#include <set>

#include "coordination/common/recipe.h"
#include "coordination/common/timer_record.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

constexpr uint8_t kFormatVersion = 1;
// It stands where the first version has the state of the result.
constexpr uint8_t kEndRecordOfLevel13 = 0x80;

}  // namespace

// ---- Headers ----

std::string_view validate_headers(const Headers& headers) {
  std::set<std::string_view> names;
  size_t bytes = 0;
  for (const v1::Header& header : headers) {
    if (header.name().empty()) return "a header's name must not be empty";
    bytes += header.name().size() + header.value().size();
    if (bytes > kHeaderBytesMax) return "the names and values of a task's headers have at most 2 KiB";
    if (!is_utf8(header.name()) || !is_utf8(header.value())) return "a header's name and value must be UTF-8";
    if (!names.insert(header.name()).second) return "a header's name is given twice";
  }
  return {};
}

std::string encode_headers(const Headers& headers) {
  std::string out;
  ByteWriter writer(out);
  for (const v1::Header& header : headers) {
    writer.sized(header.name());
    writer.sized(header.value());
  }
  return out;
}

bool decode_headers(ByteView bytes, Headers& out) {
  ByteReader reader(bytes);
  while (reader.ok() && !reader.finished()) {
    v1::Header& header = *out.Add();
    header.set_name(std::string(reader.sized()));
    header.set_value(std::string(reader.sized()));
  }
  const bool is_valid = reader.ok() && validate_headers(out).empty();
  if (!is_valid) out.Clear();
  return is_valid;
}

ByteView find_headers(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task) {
  const keyspace::Record* const record = record_of_task(view, kHeadersRecordPrefix, queue, task);
  if (record == nullptr) return {};
  ByteReader reader(record->value);
  const auto version = reader.fixed<uint8_t>();
  const ByteView headers = reader.sized();
  const uint64_t as_of = reader.varint();
  const bool applies = static_cast<uint64_t>(task.mod.value()) <= as_of;
  return reader.finished() && version == kFormatVersion && applies ? headers : ByteView();
}

void add_headers(const TaskName& name, ByteView encoded, CommandBuilder& command) {
  if (encoded.empty()) return;
  std::string value;
  ByteWriter writer(value);
  writer.fixed(kFormatVersion);
  writer.sized(encoded);
  command.put_record_with_revision(record_key_of_task(kHeadersRecordPrefix, name), value);
}

// ---- Stack traces ----

std::string_view cut_text(std::string_view text, size_t bytes_max) {
  if (text.size() <= bytes_max) return text;
  size_t end = bytes_max;
  while (end > 0 && (static_cast<uint8_t>(text[end]) & 0xC0U) == 0x80U) --end;
  return text.substr(0, end);
}

std::string_view find_stack_trace(const keyspace::View& view, const TaskName& name, const TaskRecord& record) {
  if (record.stack_trace != StackTrace::kKept) return {};
  const keyspace::Record* const found = view.system_record(record_key_of_task(kStackTraceRecordPrefix, name));
  if (found == nullptr) return {};
  ByteReader reader(found->value);
  return reader.fixed<uint8_t>() == kFormatVersion ? reader.rest() : ByteView();
}

void add_stack_trace(const TaskName& name, std::string_view text, CommandBuilder& command) {
  std::string value;
  ByteWriter writer(value);
  writer.fixed(kFormatVersion);
  writer.raw(text);
  command.put_record(record_key_of_task(kStackTraceRecordPrefix, name), value, {});
}

// ---- End records ----

std::optional<EndRecord> decode_end_record(ByteView bytes) {
  const std::optional<TimerRecord> timer = decode_timer(bytes);
  if (!timer) return std::nullopt;
  ByteReader reader(timer->payload);
  EndRecord record;
  auto state = reader.fixed<uint8_t>();
  uint64_t attempts = 0;
  if (state == kEndRecordOfLevel13) {
    record.ending = static_cast<Ending>(reader.fixed<uint8_t>());
    record.keep_ms = reader.varint();
    attempts = reader.varint();
    state = reader.fixed<uint8_t>();
    if (record.keep_ms == 0 || record.keep_ms > kQueueTimeMsMax) return std::nullopt;
  }
  record.value = reader.sized();
  const uint64_t ended_at = reader.varint();
  const bool has_failed = record.ending == Ending::kDead || record.ending == Ending::kCancelled;
  if (!reader.finished() || !v1::ResultState_IsValid(state) || (has_failed && state != v1::NO_RESULT) ||
      (state == v1::NO_RESULT && record.keep_ms == 0) || (!has_failed && record.ending != Ending::kDone) ||
      attempts > kTaskAttemptsSettingMax || ended_at > INT64_MAX) {
    return std::nullopt;
  }
  record.state = static_cast<v1::ResultState>(state);
  record.attempts = static_cast<uint32_t>(attempts);
  record.ended_at = Revision(static_cast<int64_t>(ended_at));
  return record;
}

std::optional<EndRecord> find_end_record(const keyspace::View& view, const TaskName& name) {
  const keyspace::Record* const found = record_of_task(view, kResultTimerPrefix, name);
  const std::optional<EndRecord> record = found == nullptr ? std::nullopt : decode_end_record(found->value);
  return record && view.last_change(item_key(name.queue, name.task)) <= record->ended_at ? record : std::nullopt;
}

void add_end_record(const TaskName& name, const EndRecord& record, uint64_t timer_ms, CommandBuilder& command) {
  std::string value = encode(TimerRecord{.time = std::chrono::milliseconds(timer_ms)});
  ByteWriter writer(value);
  if (record.keep_ms > 0) {
    writer.fixed(kEndRecordOfLevel13);
    writer.fixed(static_cast<uint8_t>(record.ending));
    writer.varint(record.keep_ms);
    writer.varint(std::min(record.attempts, kTaskAttemptsSettingMax));
  }
  writer.fixed(static_cast<uint8_t>(record.state));
  writer.sized(record.value);
  const std::string key = record_key_of_task(kResultTimerPrefix, name);
  if (record.ended_at == Revision()) {
    command.put_record_with_revision(key, value);
  } else {
    writer.varint(static_cast<uint64_t>(record.ended_at.value()));
    command.put_record(key, value, {});
  }
}

bool has_end_records(const keyspace::View& view) {
  return feature_level_of(view) >= kEndRecordsFeatureLevel;
}

}  // namespace conclave::coordination
