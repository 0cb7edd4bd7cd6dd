// Serves v3lockpb.Lock, using the same keys as the lock recipe of etcd's clients (coordination/recipe.h).
#pragma once

#include "api/methods.h"

namespace conclave::api {

extern const Handler kLockHandler;
extern const Handler kUnlockHandler;

}  // namespace conclave::api
