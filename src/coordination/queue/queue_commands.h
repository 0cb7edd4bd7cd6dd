// Builds the commands with which operators manage queues. Each is guarded by the state from which it was built.
#pragma once

#include <string>

#include "base/bytes.h"
#include "coordination/command_builder.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// Appends operations that make a failed or dead task ready again and reset its attempts. Returns false if there is no
// such task or a worker is running it.
[[nodiscard]] bool add_task_retry(const keyspace::View& view, ByteView queue, ByteView task, CommandBuilder& command);

// The caller must have checked that the queue has no consumers.
[[nodiscard]] std::string encode_delete_queue(const keyspace::View& view, ByteView queue);

}  // namespace conclave::coordination
