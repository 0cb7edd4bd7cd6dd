#include "base/entry.h"

namespace conclave {

std::string_view to_string(EntryType type) {
  switch (type) {
    case EntryType::kHole:
      return "hole";
    case EntryType::kNoop:
      return "noop";
    case EntryType::kCommand:
      return "command";
    case EntryType::kConfiguration:
      return "configuration";
  }
  return "unknown";
}

std::string_view to_string(StateCertainty certainty) {
  switch (certainty) {
    case StateCertainty::kCertain:
      return "certain";
    case StateCertainty::kLastBatchUncertain:
      return "last position uncertain";
    case StateCertainty::kVoteUncertain:
      return "vote uncertain";
    case StateCertainty::kEmpty:
      return "empty";
    case StateCertainty::kRolledBack:
      return "rolled back";
  }
  return "unknown";
}

}  // namespace conclave
