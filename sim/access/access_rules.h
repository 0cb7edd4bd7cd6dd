// A second, naive implementation of the access control rules, for the oracle of the `access` suite. It uses none of the
// server's own checks.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "sim/node/service_host.h"

namespace conclave::sim {

// A key range as in etcd's requests: an empty `end` means one key, and "\0" means every key from `key` on.
struct KeySpan {
  std::string key;
  std::string end;
  [[nodiscard]] bool contains(const std::string& other) const;
  friend bool operator==(const KeySpan&, const KeySpan&) = default;
};

struct Caller {
  Credentials credentials;
  // The user that the token was issued to; empty if it is forged.
  std::string token_user;
  uint64_t token_generation = 0;
};

// The permissions that a call requires in addition to a valid user.
struct RequiredPermissions {
  std::vector<KeySpan> reads;
  std::vector<KeySpan> writes;
  // The caller needs read or write access to all keys attached to these leases.
  std::vector<int64_t> leases_read;
  std::vector<int64_t> leases_written;
  int64_t session = 0;  // if this session has a user, the caller must be that user
  bool root = false;
  bool allows_anonymous = false;  // the call is allowed without authentication
};

struct AccessRules {
  struct Permission {
    KeySpan keys;
    bool read = false;
    bool write = false;
    friend bool operator==(const Permission&, const Permission&) = default;
  };
  struct User {
    uint64_t id = 0;
    std::string password;
    // A token is valid until its user's generation changes. No value is reused, even for a new user of the same name.
    uint64_t generation = 0;
    std::set<std::string> roles;
  };

  bool enabled = false;
  std::map<std::string, User> users;
  std::map<std::string, std::vector<Permission>> roles;

  // Both return null if there is no such user.
  [[nodiscard]] const User* find(const std::string& name) const;
  [[nodiscard]] const User* user_of(const Caller& caller) const;
  [[nodiscard]] bool is_root(const Caller& caller) const;
  // Returns whether the rules allow the call. It ignores leases and sessions, which are not part of the rules.
  [[nodiscard]] bool allows(const Caller& caller, const RequiredPermissions& required_permissions) const;
};

[[nodiscard]] std::string describe(const Caller& caller);
[[nodiscard]] std::string describe(const RequiredPermissions& required_permissions);
[[nodiscard]] std::string describe(const AccessRules& rules);

}  // namespace conclave::sim
