#include "coordination/common/timer_record.h"

#include <chrono>

#include <fmt/format.h>

namespace conclave::coordination {
namespace {

constexpr uint8_t kTimerFormatVersion = 1;
// A hundred years, which leaves room for sums in a Duration.
constexpr uint64_t kMicrosecondsMax = uint64_t{100} * 365 * 24 * 3600 * 1'000'000;

Duration read_microseconds(ByteReader& reader) {
  const uint64_t count = reader.varint();
  if (count <= kMicrosecondsMax) return std::chrono::microseconds(count);
  reader.reject();
  return {};
}

}  // namespace

// A timer's time is rounded up and the clock's reading down, so that rounding shortens no delay.
std::string encode(const TimerRecord& timer) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kTimerFormatVersion);
  writer.fixed(static_cast<uint8_t>(timer.is_started ? 1 : 0));
  writer.varint(static_cast<uint64_t>(std::chrono::ceil<std::chrono::microseconds>(timer.time).count()));
  writer.raw(timer.payload);
  return out;
}

std::optional<TimerRecord> decode_timer(ByteView bytes) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  const auto is_started = reader.fixed<uint8_t>();
  const Duration time = read_microseconds(reader);
  if (!reader.ok() || version != kTimerFormatVersion || is_started > 1) return std::nullopt;
  return TimerRecord{.is_started = is_started == 1, .time = time, .payload = reader.rest()};
}

std::string encode_clock(Duration reading) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kTimerFormatVersion);
  writer.varint(static_cast<uint64_t>(std::chrono::floor<std::chrono::microseconds>(reading).count()));
  return out;
}

std::optional<Duration> decode_clock(ByteView bytes) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  const Duration reading = read_microseconds(reader);
  return reader.finished() && version == kTimerFormatVersion ? std::optional(reading) : std::nullopt;
}

std::string lock_delay_timer_key(LeaseId lease) {
  return fmt::format("{}lock/{:x}", kTimerRecordPrefix, lease.value());
}

}  // namespace conclave::coordination
