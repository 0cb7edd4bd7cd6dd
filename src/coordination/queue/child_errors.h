// What a parent's error says about the child that it has died of.
//
// An error often quotes its task's value, and a stored one reaches lists, filters, the history and the copy for
// `on_dead`. So under access control, a parent's stored error only names a child of another queue. The calls about one
// task add the child's own error, for a caller who may read it at that moment.
#pragma once

#include <string>

#include "access/check.h"
#include "base/bytes.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/task_endings.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// Returns a sentence about an awaited task that has died or was cancelled.
[[nodiscard]] std::string describe_awaited_failure(const TaskName& name, Ending ending);
void quote_error(ByteView child_error, std::string& error);
// If the error only names a dead child, this adds that child's error, and likewise that of the child's child.
[[nodiscard]] std::string with_errors_of_children(const keyspace::View& view, const access::Check& caller,
                                                  std::string error);

}  // namespace conclave::coordination
