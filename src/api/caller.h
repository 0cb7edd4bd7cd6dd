// The caller of one call. It begins as the credentials that the call brought, and is narrowed down as they are checked.
#pragma once

#include <cstdint>
#include <string>

#include "access/records.h"

namespace conclave::api {

struct Caller {
  enum class Kind : uint8_t {
    kNobody,
    kInvalid,      // credentials that no later state can make valid
    kToken,        // `secret` is a token that has not been verified yet
    kPassword,     // `name` and `secret` came by HTTP Basic and have not been verified yet
    kCertificate,  // the user called `name`
    kLogin,        // `user`, until its password changes or it is signed out
    kSettled,      // `user`, as long as it exists
  };
  Kind kind = Kind::kNobody;
  access::UserId user = 0;
  uint64_t since = 0;  // of kLogin
  std::string name;
  std::string secret;
};

}  // namespace conclave::api
