#include "net/http/request_fields.h"

#include <algorithm>
#include <array>

#include "base/ascii.h"

namespace conclave::net {
namespace {

constexpr std::array<std::string_view, 4> kPseudoHeaders = {":method", ":scheme", ":path", ":authority"};
constexpr uint8_t kRequiredPseudoHeaders = 0b0111;
// HTTP/2 forbids these connection-specific headers.
constexpr std::array<std::string_view, 5> kForbiddenHeaders = {"connection", "keep-alive", "proxy-connection",
                                                               "transfer-encoding", "upgrade"};

// Returns whether `name` is an HTTP token in lower case.
bool is_valid_field_name(std::string_view name) {
  constexpr std::string_view kMarks = "!#$%&'*+-.^_`|~";
  return !name.empty() && std::all_of(name.begin(), name.end(), [&](char c) {
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || kMarks.find(c) != std::string_view::npos;
  });
}

constexpr size_t kScanBlockBytes = 16;

// Returns 1 for a control character other than tab, and 0 otherwise. It has no branches, so that it can be vectorised.
uint8_t is_control(char c) {
  const auto byte = static_cast<uint8_t>(c);
  return static_cast<uint8_t>((static_cast<uint8_t>(byte < 0x20) & static_cast<uint8_t>(byte != '\t')) |
                              static_cast<uint8_t>(byte == 0x7f));
}

// Checks fixed-size blocks without an early exit, because compilers vectorise only such loops at -O2. Speed matters
// because, with access control, every call carries a token of over 100 bytes.
bool is_valid_field_value(std::string_view value) {
  if (value.size() < kScanBlockBytes) return std::ranges::none_of(value, [](char c) { return is_control(c) != 0; });
  std::array<uint8_t, kScanBlockBytes> found{};
  for (size_t at = 0; at < value.size(); at += kScanBlockBytes) {
    // The last block overlaps the one before it.
    const char* const block = value.data() + std::min(at, value.size() - kScanBlockBytes);
    for (size_t i = 0; i < kScanBlockBytes; ++i) found[i] |= is_control(block[i]);
  }
  return found == std::array<uint8_t, kScanBlockBytes>{};
}

}  // namespace

bool RequestFields::take(std::string_view name, std::string_view value) {
  if (!is_valid_field_value(value)) return false;
  if (name.starts_with(':')) return check_pseudo_header(name, value);
  seen_regular_header_ = true;
  if (!is_valid_field_name(name) ||
      std::find(kForbiddenHeaders.begin(), kForbiddenHeaders.end(), name) != kForbiddenHeaders.end())
    return false;
  return name != "te" || equals_ignoring_case(value, "trailers");
}

bool RequestFields::check_pseudo_header(std::string_view name, std::string_view value) {
  const auto found = std::find(kPseudoHeaders.begin(), kPseudoHeaders.end(), name);
  if (seen_regular_header_ || found == kPseudoHeaders.end()) return false;
  const auto bit = static_cast<uint8_t>(1U << static_cast<unsigned>(found - kPseudoHeaders.begin()));
  if ((seen_pseudo_headers_ & bit) != 0 || ((kRequiredPseudoHeaders & bit) != 0 && value.empty())) return false;
  seen_pseudo_headers_ |= bit;
  return true;
}

bool RequestFields::end_of_headers() {
  seen_regular_header_ = true;
  return (seen_pseudo_headers_ & kRequiredPseudoHeaders) == kRequiredPseudoHeaders;
}

}  // namespace conclave::net
