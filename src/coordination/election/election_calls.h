// The operators' calls for elections (conclave/v1/election.proto).
#pragma once

#include "coordination/inspection/inspection_call.h"

namespace conclave::coordination {

extern const InspectionFactory kLeaderOfElection;
extern const InspectionFactory kDescribeElection;
extern const InspectionFactory kListElections;
extern const InspectionFactory kHandOver;
extern const InspectionFactory kBreakTerm;

}  // namespace conclave::coordination
