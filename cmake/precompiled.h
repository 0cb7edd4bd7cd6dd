// Headers of others, parsed once for each larger target where CONCLAVE_PRECOMPILED is on: they are most of what a
// compiler reads here. Never in the release build, which shows that each file includes what it uses.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <deque>
#include <expected>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>

// Only of targets that link them.
#if __has_include("conclave/v1/session.pb.h")
#include "conclave/v1/cluster.pb.h"
#include "conclave/v1/session.pb.h"
#endif
#ifdef CONCLAVE_LINKS_ETCD_PROTO
#include "etcd/rpc.pb.h"
#endif
