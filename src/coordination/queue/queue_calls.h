// The operators' calls for queues (conclave/v1/queue.proto).
#pragma once

#include "coordination/inspection_call.h"

namespace conclave::coordination {

extern const InspectionFactory kDescribeQueue;
extern const InspectionFactory kListQueues;
extern const InspectionFactory kListTasks;
extern const InspectionFactory kRetryTasks;
extern const InspectionFactory kDeleteQueue;

}  // namespace conclave::coordination
