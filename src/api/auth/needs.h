// Determines the permissions that each request needs. A native call needs the same permissions as direct access to its
// keys would. For example, the lock `orders` consists of the keys below `orders/`. See docs/access.md.
#pragma once

#include "access/check.h"
#include "api/methods.h"
#include "conclave/v1/session.pb.h"

namespace conclave::api {

// Adds the permissions that one request needs to `check`. A malformed request needs none, because its handler refuses
// it.
void add_access_requirements(access::Check& check, Method method, ByteView message);
// Adds the permissions that a session operation needs to `check`.
void add_access_requirements(access::Check& check, const v1::SessionRequest& request);

}  // namespace conclave::api
