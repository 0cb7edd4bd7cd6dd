// Lists groups. Viewing and watching one needs watch streams, and is in api/native/groups.h.
#pragma once

#include "coordination/inspection/inspection_call.h"

namespace conclave::coordination {

// The key must have a lease. The workers of a pool do not count.
[[nodiscard]] bool is_listed_group_member(const keyspace::View& view, const keyspace::KeyValue& key);

extern const InspectionFactory kListGroups;

}  // namespace conclave::coordination
