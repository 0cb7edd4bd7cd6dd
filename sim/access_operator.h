// AccessOperator: draws the changes of users, roles and permissions in suite access. It looks at the oracle's rules to
// keep them useful: access control is mostly enabled, and most users have some rights but not all.
#pragma once

#include <string>

#include "base/random.h"
#include "sim/access_check.h"

namespace conclave::sim {

// One of the few names that users have; never root.
[[nodiscard]] std::string draw_user(Random& random);

class AccessOperator {
 public:
  AccessOperator(AccessCheck& oracle, Random random) : oracle_(oracle), random_(random) {}
  // The request comes through the local socket, unless its caller is replaced.
  [[nodiscard]] AccessRequest draw();

 private:
  [[nodiscard]] AccessRequest initialise();
  [[nodiscard]] AccessRequest change_user(const std::string& name);
  [[nodiscard]] AccessRequest change_roles_of(const std::string& name);
  [[nodiscard]] AccessRequest change_role(const std::string& name);
  [[nodiscard]] AccessRequest change_permissions_of(const std::string& name);
  [[nodiscard]] std::string draw_role();
  [[nodiscard]] std::string next_password();

  AccessCheck& oracle_;
  Random random_;
  uint64_t passwords_ = 0;
};

}  // namespace conclave::sim
