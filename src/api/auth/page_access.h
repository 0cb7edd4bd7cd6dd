// Decides which calls a web page may make. In practice this applies only to our console, because
// net/http/origin_guard.h has already refused pages from other servers.
#pragma once

#include <cstdint>
#include <initializer_list>

#include "api/methods.h"

namespace conclave::api {

enum class PageAccess : uint8_t {
  kFull,
  kReadOnly,
  kFullWithAccessControl,  // read-only while access control is disabled
};

[[nodiscard]] constexpr bool allows_changes(PageAccess access, bool is_access_control_enabled) {
  return access == PageAccess::kFull || (access == PageAccess::kFullWithAccessControl && is_access_control_enabled);
}

// Returns whether the method is read-only. Any method that is not listed here counts as a write.
[[nodiscard]] constexpr bool only_reads(Method method) {
  using enum Method;
  for (const Method listed :
       {kRange,          kRangeStream,   kWatch,           kLeaseTimeToLive,  kLeaseLeases,       kMemberList,
        kGetSettings,    kClusterStatus, kClusterLog,      kStatus,           kAuthStatus,        kAuthenticate,
        kUserGet,        kUserList,      kRoleGet,         kRoleList,         kAuthExplain,       kHealthCheck,
        kHealthWatch,    kLeader,        kObserve,         kSessionsDescribe, kSessionsList,      kLocksValidate,
        kLocksDescribe,  kLocksList,     kElectionsLeader, kElectionsObserve, kElectionsDescribe, kElectionsList,
        kGroupsView,     kGroupsWatch,   kGroupsList,      kPoolsDescribe,    kPoolsList,         kPoolsItems,
        kQueuesDescribe, kQueuesList,    kQueuesTasks}) {
    if (method == listed) return true;
  }
  return false;
}

}  // namespace conclave::api
