// Estimates how a command would change the data that counts against the quota (admission/alarms.h).
#pragma once

#include <cstdint>

#include "api/admission/credits.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/common/requests.h"
#include "keyspace/keyspace.h"

namespace conclave::api {

struct Growth {
  // An upper bound on the bytes added, minus a lower bound on the bytes freed. It is negative if the command frees
  // space.
  int64_t bytes = 0;
  // An internal command adds to the users' data, such as a task, rather than only to the coordination state.
  bool adds_user_data = false;
};

struct GrowthScope {
  const keyspace::Keyspace& keyspace;
  const keyspace::Namespace* only;  // if set, just the keys and records of this namespace count
  const CreditsInFlight& in_flight;
  Credits& taken;  // gets what the estimate counts on
};

// A transaction counts with its worst branch. The estimate is for the newest state, including a partly applied entry,
// because the command will be applied after it. It reads a bounded number of keys, and credits no others.
[[nodiscard]] Growth estimate_growth(const GrowthScope& scope, const keyspace::PutRequest& put);
[[nodiscard]] Growth estimate_growth(const GrowthScope& scope, const keyspace::ParsedTxn& program);
[[nodiscard]] Growth estimate_growth(const GrowthScope& scope, const keyspace::InternalCommand& command);

}  // namespace conclave::api
