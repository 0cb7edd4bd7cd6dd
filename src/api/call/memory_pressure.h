// Decides which writes a server refuses when its memory runs out. Giving something back is never refused.
#pragma once

#include <cstdint>

#include "api/methods.h"
#include "base/bytes.h"
#include "keyspace/command.h"

namespace conclave::api {

enum class MemoryPressure : uint8_t {
  kNone,
  kShort,     // New data is refused. Sessions and the small writes of their primitives continue.
  kCritical,  // Those are refused too, and so are new watch streams and large reads.
};

[[nodiscard]] bool is_refused_under(MemoryPressure pressure, keyspace::CommandKind kind, ByteView canonical,
                                    QuotaClass quota_class);

}  // namespace conclave::api
