// The identity of a call's client. It starts as unverified credentials and is replaced by a user id once they are
// verified.
#pragma once

#include <cstdint>
#include <string>

#include "access/records.h"

namespace conclave::api {

struct Caller {
  enum class Kind : uint8_t {
    kAnonymous,
    kInvalid,        // credentials that no later state can make valid
    kToken,          // `secret` is a token that has not been verified yet
    kPassword,       // `name` and `secret` came by HTTP Basic and have not been verified yet
    kCertificate,    // a client certificate identifies the user called `name`
    kVerifiedLogin,  // verified as `user`; valid until that user changes the password or is signed out
    kVerifiedUser,   // verified as `user`; valid as long as that user exists
  };
  Kind kind = Kind::kAnonymous;
  access::UserId user = 0;
  uint64_t credentials_revision = 0;  // the user's credential revision at the time of the login
  bool is_operator = false;           // it counts as root for namespaces while access control is disabled
  std::string name;
  std::string secret;

  [[nodiscard]] bool has_login() const {
    return kind != Kind::kAnonymous && kind != Kind::kCertificate && !is_operator;
  }
};

}  // namespace conclave::api
