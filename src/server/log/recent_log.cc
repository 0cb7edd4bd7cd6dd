#include "server/log/recent_log.h"

#include <utility>

#include "base/to_text.h"

namespace conclave::server {

// The texts are cut short, because all lines together must fit into one response.
void RecentLog::add(int64_t time_ms, LogLevel level, std::string_view event, std::string_view text,
                    const LogFields& fields) {
  v1::LogLine line;
  line.set_time_ms(time_ms);
  line.set_level(std::string(to_string(level)));
  line.set_event(std::string(event));
  line.set_text(to_short_text(text));
  for (const LogField& field : fields) {
    v1::LogField& added = *line.add_fields();
    added.set_name(std::string(field.name));
    added.set_value(to_short_text(field.value));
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
