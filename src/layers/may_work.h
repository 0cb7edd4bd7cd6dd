// Lets pools and queues check access rights. A worker without permission is treated as having no capacity.
#pragma once

#include <functional>

#include "base/bytes.h"
#include "base/types.h"

namespace conclave::layers {

// Whether the session of this lease may be given items of the pool, or tasks of the queue, called `name`. It is asked
// whenever the worker's record is read.
using WorkerPermissionCheck = std::function<bool(LeaseId lease, ByteView name)>;

inline bool allow_all_workers(LeaseId, ByteView) {
  return true;
}

}  // namespace conclave::layers
