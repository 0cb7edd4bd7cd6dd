#include "access/tokens.h"

#include <openssl/err.h>
#include <openssl/evp.h>

#include <memory>

#include <fmt/format.h>

#include "access/unsigned_bytes.h"
#include "base/assert.h"
#include "base/base64.h"
#include "keyspace/tables/clearance.h"

namespace conclave::access {
namespace {

constexpr uint8_t kTokenFormatVersion = 1;
constexpr size_t kPublicKeyBytes = 32;
constexpr size_t kSignatureBytes = 64;

using EvpKeyPtr = std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)>;
using DigestContextPtr = std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)>;

EvpKeyPtr load_private_key(ByteView bytes) {
  EvpKeyPtr key(EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, input_bytes(bytes), bytes.size()),
                EVP_PKEY_free);
  ASSERT(key != nullptr);
  return key;
}

}  // namespace

std::string public_key_record_key(LeaseId key) {
  return fmt::format("{}{:x}", keyspace::kTokenKeyRecordPrefix, key.value());
}

std::string public_key_of(ByteView private_key) {
  std::string bytes(kPublicKeyBytes, '\0');
  size_t size = bytes.size();
  ASSERT(EVP_PKEY_get_raw_public_key(load_private_key(private_key).get(), output_bytes(bytes), &size) == 1);
  return bytes;
}

std::string sign_token(const TokenClaims& claims, ByteView private_key) {
  std::string bytes(1, kTokenFormatVersion);
  ByteWriter writer(bytes);
  writer.fixed(static_cast<uint64_t>(claims.key.value()));
  writer.fixed(claims.user);
  writer.varint(claims.credentials_revision);
  const EvpKeyPtr key = load_private_key(private_key);
  const DigestContextPtr digest(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  std::string signature(kSignatureBytes, '\0');
  size_t size = signature.size();
  ASSERT(EVP_DigestSignInit(digest.get(), nullptr, nullptr, nullptr, key.get()) == 1);
  ASSERT(EVP_DigestSign(digest.get(), output_bytes(signature), &size, input_bytes(bytes), bytes.size()) == 1);
  return to_base64(bytes + signature);
}

std::optional<TokenClaims> parse_token(std::string_view token) {
  const std::string bytes = from_base64(token).value_or("");
  ByteReader reader(bytes);
  if (reader.fixed<uint8_t>() != kTokenFormatVersion) return std::nullopt;
  TokenClaims claims;
  claims.key = LeaseId(static_cast<int64_t>(reader.fixed<uint64_t>()));
  claims.user = reader.fixed<uint64_t>();
  claims.credentials_revision = reader.varint();
  reader.raw(kSignatureBytes);
  return reader.finished() ? std::optional(claims) : std::nullopt;
}

bool verify_token(std::string_view token, ByteView public_key) {
  const std::string bytes = from_base64(token).value_or("");
  if (bytes.size() <= kSignatureBytes || public_key.size() != kPublicKeyBytes) return false;
  const size_t signed_size = bytes.size() - kSignatureBytes;
  const EvpKeyPtr key(
      EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, nullptr, input_bytes(public_key), public_key.size()),
      EVP_PKEY_free);
  const DigestContextPtr digest(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  const bool is_valid = key != nullptr &&
                        EVP_DigestVerifyInit(digest.get(), nullptr, nullptr, nullptr, key.get()) == 1 &&
                        EVP_DigestVerify(digest.get(), input_bytes(bytes) + signed_size, kSignatureBytes,
                                         input_bytes(bytes), signed_size) == 1;
  // Clear OpenSSL's error queue, or TLS code on this thread would mistake a leftover error for its own.
  ERR_clear_error();
  return is_valid;
}

}  // namespace conclave::access
