// The operators' calls for locks (conclave/v1/lock.proto).
#pragma once

#include "coordination/inspection/inspection_call.h"

namespace conclave::coordination {

extern const InspectionFactory kValidateLock;
extern const InspectionFactory kDescribeLock;
extern const InspectionFactory kListLocks;
extern const InspectionFactory kRequestRelease;
extern const InspectionFactory kBreakLock;
extern const InspectionFactory kForceRelease;

}  // namespace conclave::coordination
