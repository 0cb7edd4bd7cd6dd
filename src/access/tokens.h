// Tokens are signed with Ed25519. The public key is a system record, so any server verifies a token from its own state.
// The private key stays in the memory of the server that made it, so no log or backup lets anybody sign.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "access/records.h"
#include "base/types.h"

namespace conclave::access {

// Any random bytes of this size are a private key.
inline constexpr size_t kPrivateKeyBytes = 32;

struct TokenClaims {
  LeaseId key;  // the signing key, identified by the lease of its record
  UserId user = 0;
  uint64_t credentials_revision = 0;
  friend bool operator==(const TokenClaims&, const TokenClaims&) = default;
};

[[nodiscard]] std::string public_key_record_key(LeaseId key);
[[nodiscard]] std::string public_key_of(ByteView private_key);

[[nodiscard]] std::string sign_token(const TokenClaims& claims, ByteView private_key);
// Decodes a token without verifying it. Do not trust the result until verify_token() has accepted the token.
[[nodiscard]] std::optional<TokenClaims> parse_token(std::string_view token);
[[nodiscard]] bool verify_token(std::string_view token, ByteView public_key);

}  // namespace conclave::access
