// Serves v3lockpb.Lock, using the same keys as the lock recipe of etcd's clients (layers/recipe.h).
#pragma once

#include <memory>

#include "api/call.h"
#include "api/claims.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_lock_call(Context& context, Claims& claims, net::ServerCall& wire,
                                                               Method method);

}  // namespace conclave::api
