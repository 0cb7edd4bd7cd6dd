// Estimates how a command would change the data that counts against the quota (alarms.h).
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/bytes.h"
#include "keyspace/command.h"
#include "keyspace/keyspace.h"

namespace conclave::api {

using keyspace::kLeaseOverheadBytes;
using keyspace::kRecordOverheadBytes;

struct Growth {
  // An upper bound on the bytes added, minus a lower bound on the bytes freed. It is negative if the command frees
  // space.
  int64_t bytes = 0;
  // The command puts something, whether or not it frees more.
  bool has_puts = false;
  // An internal command adds to the users' data, such as a task, rather than only to the coordination state.
  bool adds_user_data = false;
};

// A transaction counts with its worst branch. The estimate is for the newest state, including a partly applied entry,
// because the command will be applied after it. It reads a bounded number of keys, and credits no others. With
// `only`, it counts just the keys and records of that namespace.
[[nodiscard]] Growth estimate_growth(const keyspace::Keyspace& keyspace, keyspace::CommandKind kind, ByteView canonical,
                                     const keyspace::Namespace* only = nullptr);

}  // namespace conclave::api
