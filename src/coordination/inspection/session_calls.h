// The operators' calls for sessions (conclave/v1/session.proto).
#pragma once

#include "coordination/inspection/inspection_call.h"

namespace conclave::coordination {

extern const InspectionFactory kDescribeSession;
extern const InspectionFactory kListSessions;
extern const InspectionFactory kBreakSession;
extern const InspectionFactory kKillSession;

}  // namespace conclave::coordination
