#include "net/grpc/grpc_framing.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <vector>

#include "base/assert.h"
#include "base/base64.h"

namespace conclave::net {
namespace {

// A message above this size gets its own segment in the send queue. A smaller one is cheaper to copy into a shared one.
constexpr size_t kSegmentBytes = size_t{16} << 10;

uint32_t load_be32(const char* at) {
  const auto* bytes = reinterpret_cast<const unsigned char*>(at);
  return uint32_t{bytes[0]} << 24 | uint32_t{bytes[1]} << 16 | uint32_t{bytes[2]} << 8 | uint32_t{bytes[3]};
}

int hex_digit(char c) {
  if (c >= '0' && c <= '9') return c - '0';
  if (c >= 'A' && c <= 'F') return c - 'A' + 10;
  if (c >= 'a' && c <= 'f') return c - 'a' + 10;
  return -1;
}

}  // namespace

MessageReader::Next MessageReader::check_prefix(const char* prefix, size_t& size) {
  if (prefix[0] != 0 && prefix[0] != 1) return Next::kMalformed;
  is_compressed_ = prefix[0] == 1;
  if (is_compressed_ && !allows_compressed_) return Next::kCompressed;
  size = load_be32(prefix + 1);
  return size > message_bytes_max_ ? Next::kTooLarge : Next::kMessage;
}

size_t MessageReader::expected_size() const {
  return partial_message_.size() < kGrpcPrefixBytes ? 0 : kGrpcPrefixBytes + load_be32(partial_message_.data() + 1);
}

void MessageReader::take(size_t bytes_wanted) {
  if (partial_message_.size() >= bytes_wanted) return;
  const size_t count = std::min(bytes_wanted - partial_message_.size(), unread_input_.size());
  partial_message_.append(unread_input_.substr(0, count));
  unread_input_.remove_prefix(count);
}

MessageReader::Next MessageReader::next(ByteView& message) {
  if (is_partial_delivered_) {
    is_partial_delivered_ = false;
    // An idle stream keeps no large buffer.
    if (partial_message_.capacity() > kSegmentBytes) partial_message_ = std::string();
    partial_message_.clear();
  }
  size_t size = 0;
  if (partial_message_.empty() && unread_input_.size() >= kGrpcPrefixBytes) {
    // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage): the size is checked above
    if (const Next bad = check_prefix(unread_input_.data(), size); bad != Next::kMessage) return bad;
    if (unread_input_.size() - kGrpcPrefixBytes >= size) {
      message = unread_input_.substr(kGrpcPrefixBytes, size);
      unread_input_.remove_prefix(kGrpcPrefixBytes + size);
      return Next::kMessage;
    }
  }
  take(kGrpcPrefixBytes);
  if (partial_message_.size() < kGrpcPrefixBytes) return Next::kNeedMoreInput;
  if (const Next bad = check_prefix(partial_message_.data(), size); bad != Next::kMessage) return bad;
  take(kGrpcPrefixBytes + size);
  if (partial_message_.size() < kGrpcPrefixBytes + size) return Next::kNeedMoreInput;
  message = ByteView(partial_message_).substr(kGrpcPrefixBytes);
  is_partial_delivered_ = true;
  return Next::kMessage;
}

void OutboundMessages::add_prefix(std::string& segment, size_t size) {
  const char prefix[kGrpcPrefixBytes] = {0, static_cast<char>(size >> 24), static_cast<char>(size >> 16),
                                         static_cast<char>(size >> 8), static_cast<char>(size)};
  segment.append(prefix, kGrpcPrefixBytes);
  queued_bytes_ += kGrpcPrefixBytes + size;
}

std::string& OutboundMessages::writable_segment(size_t incoming_bytes) {
  if (segments_.size() == first_segment_ || segments_.back().size() + incoming_bytes > kSegmentBytes)
    segments_.emplace_back();
  return segments_.back();
}

void OutboundMessages::add(std::string&& message) {
  if (message.size() <= kSegmentBytes) return add(std::string_view(message));
  ASSERT_CMP(message.size(), <=, size_t{UINT32_MAX});
  add_prefix(writable_segment(kGrpcPrefixBytes), message.size());
  segments_.push_back(std::move(message));
}

void OutboundMessages::add(std::string_view message) {
  ASSERT_CMP(message.size(), <=, size_t{UINT32_MAX});
  std::string& segment = writable_segment(kGrpcPrefixBytes + message.size());
  if (segment.empty()) segment.reserve(kGrpcPrefixBytes + message.size());
  add_prefix(segment, message.size());
  segment.append(message);
}

void OutboundMessages::begin_message(size_t size) {
  ASSERT_CMP(size, <=, size_t{UINT32_MAX});
  add_prefix(writable_segment(kGrpcPrefixBytes), size);
  queued_bytes_ -= size;
}

void OutboundMessages::add_bytes(std::string bytes) {
  queued_bytes_ += bytes.size();
  if (bytes.size() <= kSegmentBytes) {
    writable_segment(bytes.size()).append(bytes);
  } else {
    segments_.push_back(std::move(bytes));
  }
}

void OutboundMessages::take(size_t count, std::string& out) {
  ASSERT_CMP(count, <=, queued_bytes_);
  queued_bytes_ -= count;
  while (count > 0) {
    std::string& segment = segments_[first_segment_];
    const size_t piece = std::min(count, segment.size() - first_segment_offset_);
    out.append(segment, first_segment_offset_, piece);
    first_segment_offset_ += piece;
    count -= piece;
    if (first_segment_offset_ < segment.size()) break;
    first_segment_offset_ = 0;
    // Free a consumed segment immediately. The vector is compacted once half of it is consumed.
    std::string().swap(segment);
    ++first_segment_;
  }
  if (queued_bytes_ == 0) {
    clear();
  } else if (first_segment_ >= 64 && first_segment_ * 2 >= segments_.size()) {
    segments_.erase(segments_.begin(), segments_.begin() + static_cast<std::ptrdiff_t>(first_segment_));
    first_segment_ = 0;
  }
}

void OutboundMessages::clear() {
  segments_.clear();
  first_segment_ = 0;
  first_segment_offset_ = 0;
  queued_bytes_ = 0;
}

std::optional<Duration> parse_grpc_timeout(std::string_view text) {
  if (text.size() < 2 || text.size() > 9) return std::nullopt;
  int64_t number = 0;
  for (const char c : text.substr(0, text.size() - 1)) {
    if (c < '0' || c > '9') return std::nullopt;
    number = number * 10 + (c - '0');
  }
  // Cap the timeout at a year, because eight digits of hours would overflow.
  constexpr Duration kLongest = std::chrono::hours(24 * 366);
  const auto of = [&](Duration unit) { return number > kLongest / unit ? kLongest : unit * number; };
  switch (text.back()) {
    case 'H':
      return of(std::chrono::hours(1));
    case 'M':
      return of(std::chrono::minutes(1));
    case 'S':
      return of(std::chrono::seconds(1));
    case 'm':
      return of(std::chrono::milliseconds(1));
    case 'u':
      return of(std::chrono::microseconds(1));
    case 'n':
      return of(std::chrono::nanoseconds(1));
    default:
      return std::nullopt;
  }
}

std::string format_grpc_timeout(Duration timeout) {
  struct Unit {
    int64_t nanoseconds;
    char letter;
  };
  static constexpr std::array<Unit, 6> kUnits = {{{1, 'n'},
                                                  {1'000, 'u'},
                                                  {1'000'000, 'm'},
                                                  {1'000'000'000, 'S'},
                                                  {60'000'000'000, 'M'},
                                                  {3'600'000'000'000, 'H'}}};
  const int64_t nanoseconds = std::max<int64_t>(timeout.count(), 0);
  for (const Unit& unit : kUnits) {
    const int64_t number = nanoseconds / unit.nanoseconds + (nanoseconds % unit.nanoseconds != 0 ? 1 : 0);
    if (number <= 99'999'999) return std::to_string(number) + unit.letter;
  }
  UNREACHABLE();  // 63 bits of nanoseconds are 2.6 million hours
}

std::string percent_encode(std::string_view text) {
  static constexpr std::string_view kHex = "0123456789ABCDEF";
  std::string out;
  out.reserve(text.size());
  for (const char& c : text) {
    const auto byte = static_cast<unsigned char>(c);
    // HTTP/2 forbids a blank at either end of a header's value.
    const bool is_outer_blank = c == ' ' && (&c == &text.front() || &c == &text.back());
    if (byte >= 0x20 && byte <= 0x7e && c != '%' && !is_outer_blank) {
      out.push_back(c);
    } else {
      out.push_back('%');
      out.push_back(kHex[byte >> 4]);
      out.push_back(kHex[byte & 15]);
    }
  }
  return out;
}

std::string percent_decode(std::string_view text) {
  std::string out;
  out.reserve(text.size());
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '%' && i + 2 < text.size() && hex_digit(text[i + 1]) >= 0 && hex_digit(text[i + 2]) >= 0) {
      out.push_back(static_cast<char>(hex_digit(text[i + 1]) * 16 + hex_digit(text[i + 2])));
      i += 2;
    } else {
      out.push_back(text[i]);
    }
  }
  return out;
}

// ---- Status details ----

namespace {

constexpr Duration kPushbackMax = std::chrono::hours(1);

// add_number_field() and the next function append a protobuf field. Like protobuf, they omit zero and empty values.
void add_number_field(uint64_t field, uint64_t value, std::string& out) {
  if (value == 0) return;
  ByteWriter writer(out);
  writer.varint(field << 3);
  writer.varint(value);
}
void add_bytes_field(uint64_t field, std::string_view bytes, std::string& out) {
  if (bytes.empty()) return;
  ByteWriter writer(out);
  writer.varint((field << 3) | 2);
  writer.sized(bytes);
}

}  // namespace

std::string format_pushback(Duration retry_after) {
  return std::to_string(std::chrono::ceil<std::chrono::milliseconds>(retry_after).count());
}

std::optional<Duration> parse_pushback(std::string_view text) {
  uint32_t milliseconds = 0;
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), milliseconds);
  if (parsed.ec != std::errc() || parsed.ptr != text.data() + text.size()) return std::nullopt;
  return std::min<Duration>(std::chrono::milliseconds(milliseconds), kPushbackMax);
}

namespace {

// Appends an entry to the `details` field of a google.rpc.Status.
void add_detail(std::string_view type, std::string_view message, std::string& out) {
  std::string detail;  // google.protobuf.Any
  add_bytes_field(1, type, detail);
  add_bytes_field(2, message, detail);
  add_bytes_field(3, detail, out);
}

constexpr std::string_view kErrorInfoType = "type.googleapis.com/google.rpc.ErrorInfo";

// Returns the values of a protobuf field of bytes, or none if the message is malformed. The messages of a status have
// only numbers and bytes.
std::vector<ByteView> bytes_fields(ByteView message, uint64_t field) {
  std::vector<ByteView> values;
  ByteReader reader(message);
  while (!reader.rest().empty()) {
    const uint64_t tag = reader.varint();
    if ((tag & 7) == 0) {
      (void)reader.varint();
    } else if ((tag & 7) != 2) {
      reader.reject();
    } else if (const ByteView value = reader.sized(); tag >> 3 == field) {
      values.push_back(value);
    }
  }
  if (!reader.ok()) values.clear();
  return values;
}

ByteView last_bytes_field(ByteView message, uint64_t field) {
  const std::vector<ByteView> values = bytes_fields(message, field);
  return values.empty() ? ByteView() : values.back();
}

}  // namespace

std::string format_status_details(const GrpcStatus& status) {
  if (status.reason.empty() && status.retry_after == Duration::zero()) return "";
  std::string all;  // google.rpc.Status
  add_number_field(1, status.code, all);
  add_bytes_field(2, status.message, all);
  if (!status.reason.empty()) {
    std::string info;  // google.rpc.ErrorInfo
    add_bytes_field(1, status.reason, info);
    add_bytes_field(2, kErrorDomain, info);
    add_detail(kErrorInfoType, info, all);
  }
  if (status.retry_after != Duration::zero()) {
    const auto seconds = std::chrono::floor<std::chrono::seconds>(status.retry_after);
    std::string delay;  // google.protobuf.Duration
    add_number_field(1, static_cast<uint64_t>(seconds.count()), delay);
    add_number_field(2, static_cast<uint64_t>(std::chrono::nanoseconds(status.retry_after - seconds).count()), delay);
    std::string retry_info;  // google.rpc.RetryInfo
    add_bytes_field(1, delay, retry_info);
    add_detail("type.googleapis.com/google.rpc.RetryInfo", retry_info, all);
  }
  // gRPC sends binary headers without padding.
  std::string text = to_base64(all);
  while (text.ends_with('=')) text.pop_back();
  return text;
}

std::string parse_status_reason(std::string_view details) {
  std::string padded(details);
  padded.append((4 - padded.size() % 4) % 4, '=');
  const std::string status = from_base64(padded).value_or("");
  for (const ByteView detail : bytes_fields(status, 3)) {
    const ByteView info = last_bytes_field(detail, 2);
    if (last_bytes_field(detail, 1) == kErrorInfoType && last_bytes_field(info, 2) == kErrorDomain)
      return std::string(last_bytes_field(info, 1));
  }
  return "";
}

}  // namespace conclave::net
