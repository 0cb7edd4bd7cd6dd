// The calls that moving a namespace needs (conclave/v1/move.proto).
#pragma once

#include "coordination/inspection/inspection_call.h"

namespace conclave::coordination {

// In step_call.cc.
extern const InspectionFactory kStepMove;

// In copy_calls.cc.
extern const InspectionFactory kDescribeMove;
extern const InspectionFactory kReadCopy;
extern const InspectionFactory kWriteCopy;

// In prefix_calls.cc.
extern const InspectionFactory kListHolders;
extern const InspectionFactory kExportFacts;
extern const InspectionFactory kImportFacts;

inline constexpr Refusal kNoSuchNamespace{keyspace::GrpcCode::kNotFound, reason::kNoSuchNamespace,
                                          "there is no such namespace"};

}  // namespace conclave::coordination
