#include "cli/framework/segment_flag.h"

#include <string>

#include "cli/framework/config.h"
#include "text/sizes.h"
#include "wal/segment_size.h"

namespace conclave::cli {
namespace {

constexpr const char* kSegmentFlag = "--log-segment-mib";
constexpr const char* kSegmentVariable = "CONCLAVE_LOG_SEGMENT_MIB";

}  // namespace

void add_segment_flag(const Command& verb, uint64_t& segment_bytes) {
  verb.add_parsed(
      kSegmentFlag, "SIZE", "the size of a new log's files, from 9 MiB for tests to 64; an existing log keeps its size",
      [&segment_bytes](const std::string& value) {
        const SizeRules rules{.unit = 1 << 20, .min = wal::kSegmentBytesSmall, .max = wal::kSegmentBytesDefault};
        const Result<uint64_t> size = parse_size(value, rules);
        if (!size) throw UsageError(kSegmentFlag, size.error().message);
        segment_bytes = *size;
      });
  verb.show_default(kSegmentFlag, std::to_string(segment_bytes >> 20));
}

void resolve_segment_flag(const Command& verb) {
  const auto value = get_environment_variable(kSegmentVariable);
  if (!value || verb.is_given(kSegmentFlag)) return;
  try {
    verb.set_flag(kSegmentFlag, {*value});
  } catch (const UsageError& error) {
    throw UsageError(kSegmentVariable, error.what());
  }
}

}  // namespace conclave::cli
