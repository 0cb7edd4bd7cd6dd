// Generates random changes to users, roles and permissions for the access suite. It reads the oracle's rules to keep
// the test effective: access control is usually enabled, and most users have some rights but not all.
#pragma once

#include <string>

#include "base/random.h"
#include "sim/access/access_check.h"

namespace conclave::sim {

// Returns a random user name from a small set that excludes root.
[[nodiscard]] std::string draw_user(Random& random);

class AccessOperator {
 public:
  AccessOperator(AccessCheck& access_check, Random random) : access_check_(access_check), random_(random) {}
  // Returns a random change. By default the request is sent through the local socket.
  [[nodiscard]] AccessRequest draw();

 private:
  [[nodiscard]] AccessRequest init_auth_request();
  [[nodiscard]] AccessRequest change_user(const std::string& name);
  [[nodiscard]] AccessRequest change_roles_of(const std::string& name);
  [[nodiscard]] AccessRequest change_role(const std::string& name);
  [[nodiscard]] AccessRequest change_permissions_of(const std::string& name);
  [[nodiscard]] std::string draw_role();
  [[nodiscard]] std::string next_password();

  AccessCheck& access_check_;
  Random random_;
  uint64_t password_counter_ = 0;
};

}  // namespace conclave::sim
