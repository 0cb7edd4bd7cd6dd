// The mark of a session that an operator is ending (inspection/break_session_call.cc). Like the mark of a broken claim,
// it is a record on the session's lease that stops its renewals.
#pragma once

#include <string>

#include "base/key_layout.h"
#include "base/key_strings.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/recipe.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// No claim has a reserved name, so this is never the mark of one.
[[nodiscard]] inline std::string broken_session_record_key(LeaseId lease) {
  return expire_record_key(claim_key(concat({kReservedKeyPrefix, "sessions"}), lease));
}

[[nodiscard]] inline bool is_being_broken(const keyspace::View& view, LeaseId lease) {
  return view.may_have_records(kExpireRecordPrefix) && view.system_record(broken_session_record_key(lease)) != nullptr;
}

}  // namespace conclave::coordination
