// The refusals that the operations and the operators' calls of queues share.
#pragma once

#include "coordination/common/refusal.h"

namespace conclave::coordination {

inline constexpr Refusal kIsAPool{keyspace::GrpcCode::kFailedPrecondition, reason::kIsAPool,
                                  "a pool has that name, so its keys are items and not tasks"};
inline constexpr Refusal kKeyIsNoTask{keyspace::GrpcCode::kFailedPrecondition, reason::kNameTaken,
                                      "a key of that name has a lease, so it is a group's member or a lock's claim"};
inline constexpr Refusal kTooManyQueues{keyspace::GrpcCode::kResourceExhausted, reason::kTooManyQueues,
                                        "the namespace has reached its limit of queues, which is at most 1,000: remove "
                                        "unused ones with `conclave queue delete`"};

}  // namespace conclave::coordination
