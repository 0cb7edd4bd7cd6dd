#include "server/log/recent_log.h"

#include <utility>

#include "base/bytes.h"
#include "server/log/audit.h"

namespace conclave::server {
namespace {

constexpr size_t kTextBytesMax = 1024;

// A protobuf string must be UTF-8, and all lines together must fit into one response.
std::string bounded_text(std::string_view text) {
  return text.size() <= kTextBytesMax && is_utf8(text) ? std::string(text) : audit_text(text);
}

}  // namespace

void RecentLog::add(int64_t time_ms, LogLevel level, std::string_view event, std::string_view text,
                    const LogFields& fields) {
  v1::LogLine line;
  line.set_time_ms(time_ms);
  line.set_level(std::string(to_string(level)));
  line.set_event(std::string(event));
  line.set_text(bounded_text(text));
  for (const LogField& field : fields) {
    v1::LogField& added = *line.add_fields();
    added.set_name(std::string(field.name));
    added.set_value(bounded_text(field.value));
  }
  const std::scoped_lock lock(mutex_);
  line.set_number(++last_number_);
  lines_.push_back(std::move(line));
  if (lines_.size() > kLinesMax) lines_.pop_front();
}

v1::LogResponse RecentLog::lines_after(uint64_t number) const {
  v1::LogResponse response;
  const std::scoped_lock lock(mutex_);
  for (const v1::LogLine& line : lines_) {
    if (line.number() > number) *response.add_lines() = line;
  }
  return response;
}

// It is never destroyed, because other threads may still log while the process exits.
RecentLog& recent_log() {
  static auto* const log = new RecentLog();
  return *log;
}

}  // namespace conclave::server
