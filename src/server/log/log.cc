#include "server/log/log.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <memory>
#include <mutex>
#include <thread>

#include <fmt/format.h>
#include <spdlog/async.h>
#include <spdlog/sinks/base_sink.h>
#include <spdlog/spdlog.h>

#include "base/json.h"
#include "base/to_text.h"
#include "server/log/recent_log.h"

namespace conclave::server {
namespace {

// The queue holds a few seconds of output from a very busy server.
constexpr size_t kQueuedLinesMax = 8192;
// At exit, the process waits this long for a blocked log output.
constexpr std::chrono::milliseconds kFlushTimeout{500};

constexpr const char* kTextPattern = "%Y-%m-%dT%H:%M:%S.%eZ %l %v";
constexpr const char* kJsonPattern = R"({"time":"%Y-%m-%dT%H:%M:%S.%eZ","level":"%l",%v})";

// Bypasses stdio. A blocked write would hold the stream's lock and its buffer, and exit() would wait for both.
class StandardErrorSink final : public spdlog::sinks::base_sink<std::mutex> {
  void sink_it_(const spdlog::details::log_msg& message) override {
    spdlog::memory_buf_t line;
    formatter_->format(message, line);
    for (std::string_view rest(line.data(), line.size()); !rest.empty();) {
      const ssize_t written = ::write(STDERR_FILENO, rest.data(), rest.size());
      if (written < 0 && errno != EINTR) return;
      if (written > 0) rest.remove_prefix(static_cast<size_t>(written));
    }
  }
  void flush_() override {}
};

struct Sink {
  std::shared_ptr<spdlog::details::thread_pool> pool =
      std::make_shared<spdlog::details::thread_pool>(kQueuedLinesMax, 1);
  std::shared_ptr<spdlog::async_logger> logger = make_logger(kTextPattern);
  std::shared_ptr<spdlog::async_logger> notices = make_logger("conclave: %v");
  LogFormat format = LogFormat::kText;

  [[nodiscard]] std::shared_ptr<spdlog::async_logger> make_logger(const char* pattern) const {
    auto made = std::make_shared<spdlog::async_logger>("conclave", std::make_shared<StandardErrorSink>(), pool,
                                                       spdlog::async_overflow_policy::overrun_oldest);
    made->set_pattern(pattern, spdlog::pattern_time_type::utc);
    return made;
  }
};

// The sink is never destroyed, because its thread may be blocked in a write and must not keep the process from exiting.
Sink& sink() {
  static Sink* const sink = new Sink();
  return *sink;
}

spdlog::level::level_enum level_of(LogLevel level) {
  switch (level) {
    case LogLevel::kInfo:
      return spdlog::level::info;
    case LogLevel::kWarning:
      return spdlog::level::warn;
    case LogLevel::kError:
      break;
  }
  return spdlog::level::err;
}

void log(LogLevel level, std::string_view event, std::string_view text, const LogFields& fields) {
  if (level < log_level()) return;
  const auto since_epoch = std::chrono::system_clock::now().time_since_epoch();
  recent_log().add(std::chrono::floor<std::chrono::milliseconds>(since_epoch).count(), level, event, text, fields);
  sink().logger->log(level_of(level), format_log_line(sink().format, event, text, fields));
}

// Escapes for the text format. UTF-8 is not escaped, so that it stays readable.
void append_escaped(std::string_view text, std::string_view special, std::string& out) {
  for (const char c : to_text(text)) {
    if (special.find(c) != std::string_view::npos) {
      out += '\\';
      out += c;
    } else if (static_cast<unsigned char>(c) < 0x20 || c == 0x7f) {
      out += fmt::format("\\u{:04x}", static_cast<unsigned>(static_cast<unsigned char>(c)));
    } else {
      out += c;
    }
  }
}

void append_quoted(std::string_view text, std::string& out) {
  out += '"';
  append_escaped(text, "\"\\", out);
  out += '"';
}

// Returns whether the value can be written without quotes.
bool is_plain(std::string_view value) {
  return !value.empty() && is_utf8(value) && std::ranges::all_of(value, [](char c) {
    return static_cast<unsigned char>(c) > 0x20 && c != 0x7f && c != '"' && c != '\\' && c != '=';
  });
}

}  // namespace

std::string format_log_line(LogFormat format, std::string_view event, std::string_view text,
                            std::span<const LogField> fields) {
  if (format == LogFormat::kJson) {
    Json object = Json::object({{"message", to_text(text)}, {"event", event}});
    for (const LogField& field : fields) object.set({std::string(field.name), to_text(field.value)});
    const std::string json = object.text();
    return json.substr(1, json.size() - 2);
  }
  std::string line;
  append_escaped(text, "", line);
  line += fmt::format(" event={}", event);
  for (const LogField& field : fields) {
    line += fmt::format(" {}=", field.name);
    if (is_plain(field.value)) {
      line += field.value;
    } else {
      append_quoted(field.value, line);
    }
  }
  return line;
}

void configure_log(LogFormat format, LogLevel least) {
  sink().format = format;
  sink().logger->set_pattern(format == LogFormat::kJson ? kJsonPattern : kTextPattern, spdlog::pattern_time_type::utc);
  set_log_level(least);
}

void set_log_level(LogLevel least) {
  sink().logger->set_level(level_of(least));
}

LogLevel log_level() {
  const spdlog::level::level_enum level = sink().logger->level();
  return level <= spdlog::level::info   ? LogLevel::kInfo
         : level == spdlog::level::warn ? LogLevel::kWarning
                                        : LogLevel::kError;
}

std::string_view to_string(LogLevel level) {
  switch (level) {
    case LogLevel::kInfo:
      return "info";
    case LogLevel::kWarning:
      return "warning";
    case LogLevel::kError:
      break;
  }
  return "error";
}

void log_info(std::string_view event, std::string_view text, const LogFields& fields) {
  log(LogLevel::kInfo, event, text, fields);
}
void log_warning(std::string_view event, std::string_view text, const LogFields& fields) {
  log(LogLevel::kWarning, event, text, fields);
}
void log_error(std::string_view event, std::string_view text, const LogFields& fields) {
  log(LogLevel::kError, event, text, fields);
}
void log_notice(LogLevel level, std::string_view event, std::string_view text) {
  if (sink().format == LogFormat::kJson) {
    log(level, event, text, {});
  } else {
    sink().notices->log(level_of(level), text);
  }
  log_flush();
}
uint64_t log_lines_dropped() {
  return sink().pool->overrun_counter();
}
void log_flush() {
  // The logging thread handles the flush after all earlier lines.
  sink().logger->flush();
  const auto give_up = std::chrono::steady_clock::now() + kFlushTimeout;
  while (sink().pool->queue_size() > 0 && std::chrono::steady_clock::now() < give_up) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
}

}  // namespace conclave::server
