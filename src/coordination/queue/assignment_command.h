// What the files that make the leader's decisions for queues share.
#pragma once

#include <cstddef>
#include <functional>
#include <optional>
#include <set>
#include <string>

#include "coordination/common/command_builder.h"
#include "coordination/queue/queues.h"
#include "coordination/schedule/runs.h"

namespace conclave::coordination {

// A command under construction.
struct Queues::Command {
  Instant now;
  const keyspace::View& view;
  CommandBuilder builder;
  size_t events_left = 0;                           // the number of events that still fit
  std::set<LeaseId> guarded_consumers;              // the consumers whose records are already guarded
  std::set<std::string, std::less<>> dead_letters;  // the keys that the command writes in dead-letter queues
  RunChanges runs{view};
  std::optional<ResultRoom> result_room{};  // made once a queue that keeps results has a task to start
};

}  // namespace conclave::coordination
