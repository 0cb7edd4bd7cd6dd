#include "api/call/memory_pressure.h"

#include "keyspace/requests.h"
#include "node/replica_context.h"

namespace conclave::api {
namespace {

// A claim is smaller than this. A larger command carries a client's data.
constexpr size_t kCoordinationCommandBytesMax = size_t{4} << 10;

bool only_releases(keyspace::CommandKind kind, ByteView canonical) {
  if (kind != keyspace::CommandKind::kTxn) return node::write_lane_of(kind, canonical) == node::WriteLane::kRelease;
  keyspace::ParsedTxn program;
  return keyspace::parse(canonical, program) == keyspace::ErrorId::kNone && program.puts.empty();
}

}  // namespace

bool is_refused_under(MemoryPressure pressure, keyspace::CommandKind kind, ByteView canonical, QuotaClass quota_class) {
  if (pressure == MemoryPressure::kNone || only_releases(kind, canonical)) return false;
  return pressure == MemoryPressure::kCritical || quota_class == QuotaClass::kData ||
         canonical.size() > kCoordinationCommandBytesMax;
}

}  // namespace conclave::api
