// Serves View and Watch of conclave.v1.Groups, which need no session.
#pragma once

#include "api/methods.h"

namespace conclave::api {

extern const Handler kGroupsViewHandler;
extern const Handler kGroupsWatchHandler;

}  // namespace conclave::api
