// Encodes and decodes what a task carries beside its payload, from feature level 12 on.
//
//   headers/QUEUE\0TASK       its headers. They end with a revision, and apply until the task is put again
//   trace/QUEUE\0TASK         the stack trace of its last failure, which applies while its TaskRecord says so
//   timer/result/QUEUE\0TASK  its *end record*: a timer that says how it has ended, with its result or its last
//                             error. It ends with the revision of that, and applies until the task's key changes again
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/types.h"
#include "conclave/v1/queue.pb.h"
#include "coordination/common/command_builder.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/task_endings.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

inline constexpr size_t kHeaderBytesMax = size_t{2} << 10;  // all names and values of a task
inline constexpr size_t kStackTraceBytesMax = size_t{4} << 10;
inline constexpr size_t kResultBytesMax = size_t{16} << 10;

inline constexpr std::string_view kHeadersRecordPrefix = "headers/";
inline constexpr std::string_view kStackTraceRecordPrefix = keyspace::kStackTraceKind;
inline constexpr std::string_view kResultTimerPrefix = keyspace::kResultKind;

// ---- Headers ----

using Headers = google::protobuf::RepeatedPtrField<v1::Header>;

// Returns an error message if the headers are invalid, or an empty string.
[[nodiscard]] std::string_view validate_headers(const Headers& headers);
[[nodiscard]] std::string encode_headers(const Headers& headers);
// Leaves `out` empty if the bytes are not valid headers.
[[nodiscard]] bool decode_headers(ByteView bytes, Headers& out);
// Returns the encoded headers, or an empty view if the task has none.
[[nodiscard]] ByteView find_headers(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task);
// The headers apply to the task as it is after this command. Empty ones add nothing.
void add_headers(const TaskName& name, ByteView encoded, CommandBuilder& command);

// ---- Stack traces ----

// Returns the beginning that can be kept. It ends with a whole character.
[[nodiscard]] std::string_view cut_text(std::string_view text, size_t bytes_max);
[[nodiscard]] inline std::string_view cut_stack_trace(std::string_view text) {
  return cut_text(text, kStackTraceBytesMax);
}
// Returns an empty view unless the record, which must be the task's, has a stack trace.
[[nodiscard]] std::string_view find_stack_trace(const keyspace::View& view, const TaskName& name,
                                                const TaskRecord& record);
// The same command must write the task's record with StackTrace::kKept.
void add_stack_trace(const TaskName& name, std::string_view text, CommandBuilder& command);

// ---- End records ----

// Below feature level 13, only a task that is done has one.
struct EndRecord {
  Ending ending = Ending::kDone;            // or kDead, or kCancelled
  v1::ResultState state = v1::RESULT_KEPT;  // NO_RESULT unless its worker has reported it as done
  ByteView value;                           // the result that is kept, or the error of a dead task
  uint32_t attempts = 0;                    // the failed ones
  uint64_t keep_ms = 0;                     // the queue's keep_result that it is kept for; zero below level 13
  Revision ended_at;                        // zero for the command that ends the task, which supplies it
};
// The value is a view into `bytes`, which are those of the whole timer.
[[nodiscard]] std::optional<EndRecord> decode_end_record(ByteView bytes);
// Returns nullopt if there is none, or another task of that name has been put since.
[[nodiscard]] std::optional<EndRecord> find_end_record(const keyspace::View& view, const TaskName& name);
// `timer_ms` is a time on the replicated clock.
void add_end_record(const TaskName& name, const EndRecord& record, uint64_t timer_ms, CommandBuilder& command);
[[nodiscard]] bool has_end_records(const keyspace::View& view);

}  // namespace conclave::coordination
