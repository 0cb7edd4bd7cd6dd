// The operators' calls for pools (conclave/v1/pool.proto).
#pragma once

#include "coordination/inspection/inspection_call.h"

namespace conclave::coordination {

extern const InspectionFactory kCreatePool;
extern const InspectionFactory kDeclarePool;
extern const InspectionFactory kUpdatePool;
extern const InspectionFactory kTunePool;
extern const InspectionFactory kRetryItems;
extern const InspectionFactory kDeletePool;
extern const InspectionFactory kDescribePool;
extern const InspectionFactory kListPools;
extern const InspectionFactory kListItems;
extern const InspectionFactory kMoveItem;
extern const InspectionFactory kDrainWorker;
extern const InspectionFactory kAnswerOffer;  // answer_offer_call.cc

}  // namespace conclave::coordination
