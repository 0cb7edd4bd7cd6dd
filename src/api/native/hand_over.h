// Serves Elections.HandOver, with which an operator gives the leadership to a candidate.
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_hand_over_call(Context& context, net::ServerCall& wire);

}  // namespace conclave::api
