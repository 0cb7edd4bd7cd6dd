// gRPC's C core resets a call that it cancels even if it has not sent the call's headers yet. nghttp2 ends the whole
// connection for that, as HTTP/2 allows, and the client loses its watches. Go's server ignores such a frame, and so do
// we: it reaches nghttp2 as a frame of an unknown type.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>

#include "base/bytes.h"

namespace conclave::net {

class IdleResets {
 public:
  static constexpr uint8_t kIgnoredResetType = 0xfe;

  // Passes a connection's next bytes to `feed`, in one or more pieces. It holds back an incomplete frame header.
  template <class Feed>
  void filter(ByteView bytes, Feed feed) {
    size_t fed = 0;
    for (size_t at = 0; at < bytes.size();) {
      const size_t skipped = std::min(payload_left_, bytes.size() - at);
      payload_left_ -= skipped;
      at += skipped;
      const size_t head_at = at;
      const bool was_held = head_size_ > 0;
      while (at < bytes.size() && head_size_ < head_.size()) head_.at(head_size_++) = bytes[at++];
      const bool is_complete = head_size_ == head_.size();
      const bool is_changed = is_complete && read_head();
      if (is_complete && !is_changed && !was_held) continue;
      if (head_at > fed) feed(bytes.substr(fed, head_at - fed));
      if (is_complete) feed(ByteView(head_.data(), head_.size()));
      fed = at;
    }
    if (fed < bytes.size()) feed(bytes.substr(fed));
  }

 private:
  static constexpr size_t kPrefaceBytes = 24;
  static constexpr size_t kTypeAt = 3;
  static constexpr size_t kStreamAt = 5;
  static constexpr uint32_t kHeadersType = 1;
  static constexpr uint32_t kResetType = 3;

  [[nodiscard]] uint32_t number_at(size_t at, size_t size) const {
    uint32_t number = 0;
    for (size_t i = at; i < at + size; ++i) number = number << 8U | static_cast<uint8_t>(head_.at(i));
    return number;
  }

  // Returns true if it has changed the header.
  bool read_head() {
    head_size_ = 0;
    payload_left_ = number_at(0, kTypeAt);
    const uint32_t type = number_at(kTypeAt, 1);
    const uint32_t stream = number_at(kStreamAt, 4) & 0x7fffffffU;
    if (type == kHeadersType) highest_stream_ = std::max(highest_stream_, stream);
    if (type != kResetType || stream <= highest_stream_ || stream % 2 == 0 || payload_left_ != 4) return false;
    head_[kTypeAt] = static_cast<char>(kIgnoredResetType);
    return true;
  }

  size_t payload_left_ = kPrefaceBytes;
  std::array<char, 9> head_{};
  size_t head_size_ = 0;
  uint32_t highest_stream_ = 0;
};

}  // namespace conclave::net
