#include "timeline/gap.h"

#include <algorithm>
#include <array>
#include <utility>

namespace conclave::timeline {
namespace {

constexpr std::array<std::string_view, 8> kGapCauseNames = {"not_recorded", "age",    "size", "disk",
                                                            "damage",       "behind", "off",  "flood"};
// Beyond this number, the two oldest gaps of a stream become one.
constexpr size_t kGapsPerStreamMax = 32;

// `later` must not begin before `gap`.
void absorb(Gap& gap, const Gap& later) {
  if (later.through.index > gap.through.index) gap.cause = later.cause;
  gap.after.ms = std::min(gap.after.ms, later.after.ms);
  gap.through = {std::max(gap.through.index, later.through.index), std::max(gap.through.ms, later.through.ms)};
}

}  // namespace

std::string_view to_string(GapCause cause) {
  return kGapCauseNames.at(static_cast<size_t>(cause));
}

void add_gap(std::vector<Gap>& gaps, const Gap& gap) {
  if (gap.through.index <= gap.after.index) return;
  gaps.push_back(gap);
  std::ranges::stable_sort(gaps, {}, [](const Gap& each) { return std::pair(each.stream, each.after.index); });
  std::vector<Gap> kept;
  for (const Gap& each : gaps) {
    if (!kept.empty() && kept.back().stream == each.stream && each.after.index <= kept.back().through.index) {
      absorb(kept.back(), each);
    } else if (!kept.empty() && kept.front().stream == kAllStreams && kept.front().after.index == 0 &&
               each.through.index <= kept.front().through.index) {
      absorb(kept.front(), each);
    } else {
      kept.push_back(each);
    }
  }
  const auto own = std::ranges::equal_range(kept, gap.stream, {}, &Gap::stream);
  if (own.size() > kGapsPerStreamMax) {
    absorb(own[0], own[1]);
    kept.erase(own.begin() + 1);
  }
  gaps = std::move(kept);
}

std::vector<Gap> common_gaps(const std::vector<Gap>& first, const std::vector<Gap>& second) {
  std::vector<Gap> common;
  for (const Gap& a : first) {
    for (const Gap& b : second) {
      const bool share_stream = a.stream == b.stream || a.stream == kAllStreams || b.stream == kAllStreams;
      if (!share_stream || !a.overlaps(b.after.index, b.through.index)) continue;
      const int64_t from_ms = std::max(a.after.ms, b.after.ms);
      const int64_t to_ms = std::min(a.through.ms, b.through.ms);
      // The clocks of two servers can put the ends in the wrong order.
      common.push_back({.stream = std::max(a.stream, b.stream),
                        .after = {std::max(a.after.index, b.after.index), std::min(from_ms, to_ms)},
                        .through = {std::min(a.through.index, b.through.index), std::max(from_ms, to_ms)},
                        .cause = b.through.index < a.through.index ? b.cause : a.cause});
    }
  }
  return common;
}

void encode(const Mark& mark, ByteWriter& writer) {
  writer.varint(mark.index);
  writer.varint(static_cast<uint64_t>(mark.ms));
}

Mark decode_mark(ByteReader& reader) {
  return {.index = reader.varint(), .ms = static_cast<int64_t>(reader.varint())};
}

void encode(const std::vector<Gap>& gaps, ByteWriter& writer) {
  writer.varint(gaps.size());
  for (const Gap& gap : gaps) {
    writer.varint(gap.stream);
    encode(gap.after, writer);
    encode(gap.through, writer);
    writer.fixed(static_cast<uint8_t>(gap.cause));
  }
}

std::vector<Gap> decode_gaps(ByteReader& reader) {
  std::vector<Gap> gaps;
  for (uint64_t count = reader.varint(); count > 0 && reader.ok(); --count) {
    Gap gap{.stream = reader.varint(), .after = decode_mark(reader), .through = decode_mark(reader)};
    const auto cause = reader.fixed<uint8_t>();
    if (cause >= kGapCauseNames.size()) reader.reject();
    if (!reader.ok()) break;
    gap.cause = static_cast<GapCause>(cause);
    gaps.push_back(gap);
  }
  return gaps;
}

}  // namespace conclave::timeline
