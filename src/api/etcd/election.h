// Serves v3electionpb.Election, using the same keys as the election recipe of etcd's clients (coordination/recipe.h).
#pragma once

#include <memory>

#include "api/call/call.h"
#include "api/etcd/claims.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_election_call(Context& context, Claims& claims,
                                                                   net::ServerCall& wire, Method method);

}  // namespace conclave::api
