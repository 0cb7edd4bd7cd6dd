// What each request needs. The rule for our own services is that a call needs the permission that the same act on its
// keys would need: the lock `orders` is the keys below `orders/`. docs/access.md has the table.
#pragma once

#include "access/check.h"
#include "api/methods.h"
#include "conclave/v1/session.pb.h"

namespace conclave::api {

// For one request message of a call. A message that its handler is going to refuse as malformed needs no keys.
void add_needs(access::Check& check, Method method, ByteView message);
// For what a session asks, on a stream or by a single call.
void add_needs(access::Check& check, const v1::SessionRequest& request);

}  // namespace conclave::api
