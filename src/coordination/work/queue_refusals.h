// The refusals that the operations and the operators' calls of queues share.
#pragma once

#include "coordination/common/refusal.h"

namespace conclave::coordination {

inline constexpr Refusal kTooManyQueues{keyspace::GrpcCode::kResourceExhausted, reason::kTooManyQueues,
                                        "the namespace has reached its limit of queues, which is at most 1,000: remove "
                                        "unused ones with `conclave queue delete`"};

}  // namespace conclave::coordination
