// Serves the operators' calls of conclave/v1/queue.proto. The workers' calls are session operations (sessions.h).
#pragma once

#include <memory>

#include "api/call/call.h"
#include "coordination/queue/queues.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_queues_call(Context& context, const coordination::Queues& queues,
                                                                 net::ServerCall& wire, Method method);

}  // namespace conclave::api
