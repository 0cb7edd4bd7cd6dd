// The server's log. A background thread writes it to stderr, so logging never blocks; if the output is too slow, the
// oldest lines are dropped and counted. A line has the UTC time, the level, a message, a stable event name and named
// fields:
//
//   2026-11-26T08:15:00.123Z info n2 leads event=leader_changed term=4 leader=9f3a
//   {"time":"2026-11-26T08:15:00.123Z","level":"info","message":"n2 leads","event":"leader_changed","term":"4",...}
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace conclave::server {

enum class LogFormat : uint8_t { kText, kJson };
enum class LogLevel : uint8_t { kInfo, kWarning, kError };

// The name consists of lower-case letters and underscores. The value may be untrusted text.
struct LogField {
  std::string_view name;
  std::string value;
};
using LogFields = std::vector<LogField>;

// Configures logging for the process; call it before the first line. Lines below level `least` are dropped.
void configure_log(LogFormat format, LogLevel least);
// Safe to call from any thread at any time.
void set_log_level(LogLevel least);
[[nodiscard]] LogLevel log_level();
[[nodiscard]] std::string_view to_string(LogLevel level);

void log_info(std::string_view event, std::string_view text, const LogFields& fields = {});
void log_warning(std::string_view event, std::string_view text, const LogFields& fields = {});
void log_error(std::string_view event, std::string_view text, const LogFields& fields = {});
// Writes a message for whoever started the server: "conclave: TEXT" in the text format, and a log line in JSON. It
// waits like log_flush().
void log_notice(LogLevel level, std::string_view event, std::string_view text);
[[nodiscard]] uint64_t log_lines_dropped();
// Waits up to half a second for pending lines to be written. Call it before the process exits.
void log_flush();

// Formats a log line without its time and level, escaped so that it stays one line. For JSON, returns the members of
// the object without the braces.
[[nodiscard]] std::string format_log_line(LogFormat format, std::string_view event, std::string_view text,
                                          std::span<const LogField> fields);

}  // namespace conclave::server
