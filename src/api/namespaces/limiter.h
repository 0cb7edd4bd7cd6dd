// Checks a write against the limits of the namespaces that it concerns, and decides which of them pays for it.
#pragma once

#include <expected>

#include "access/check.h"
#include "api/methods.h"
#include "api/namespaces/accounts.h"
#include "base/bytes.h"
#include "keyspace/command.h"
#include "keyspace/keyspace.h"

namespace conclave::api {

struct LimitedWrite {
  keyspace::CommandKind kind = keyspace::CommandKind::kInternal;
  ByteView canonical;
  QuotaClass quota_class = QuotaClass::kData;
};

// `check` identifies the caller.
[[nodiscard]] std::expected<Charge, keyspace::ErrorId> charge_for(Instant now, const keyspace::Keyspace& keyspace,
                                                                  const Accounts& accounts, const access::Check& check,
                                                                  const LimitedWrite& write);

}  // namespace conclave::api
