#include "access/passwords.h"

#include <crypt.h>
#include <openssl/crypto.h>
#include <openssl/hmac.h>

#include <array>
#include <memory>

#include "access/unsigned_bytes.h"
#include "base/assert.h"

namespace conclave::access {
namespace {

constexpr size_t kPasswordBytesMax = 72;
constexpr size_t kHashBytes = 60;
constexpr std::string_view kDecimalDigits = "0123456789";
constexpr std::string_view kHashAlphabet = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

}  // namespace

keyspace::ErrorId validate_password(std::string_view password) {
  if (password.size() > kPasswordBytesMax) return keyspace::ErrorId::kPasswordTooLong;
  return password.contains('\0') ? keyspace::ErrorId::kPasswordInvalid : keyspace::ErrorId::kNone;
}

// A bcrypt hash has a prefix such as "$2a$10$", followed by 53 characters of salt and digest.
bool is_password_hash(std::string_view hash) {
  if (hash.size() != kHashBytes) return false;
  const std::string_view cost = hash.substr(4, 2);
  return (hash.starts_with("$2a$") || hash.starts_with("$2b$") || hash.starts_with("$2y$")) && cost >= "04" &&
         cost <= "14" && kDecimalDigits.contains(cost.back()) && hash[6] == '$' &&
         hash.find_first_not_of(kHashAlphabet, 7) == std::string_view::npos;
}

std::string make_bcrypt_setting(unsigned cost, ByteView salt) {
  std::array<char, CRYPT_GENSALT_OUTPUT_SIZE> buffer{};
  const char* const setting = crypt_gensalt_rn("$2b$", cost, salt.data(), static_cast<int>(salt.size()), buffer.data(),
                                               static_cast<int>(buffer.size()));
  ASSERT(setting != nullptr);
  return setting;
}

std::string hash_password(const std::string& password, const std::string& setting) {
  const auto scratch = std::make_unique<crypt_data>();
  const char* const hash = crypt_rn(password.c_str(), setting.c_str(), scratch.get(), sizeof(crypt_data));
  return hash == nullptr ? "" : hash;
}

bool verify_password(const std::string& password, const std::string& hash) {
  if (password.empty() || validate_password(password) != keyspace::ErrorId::kNone) return false;
  const std::string computed = hash_password(password, hash);
  return computed.size() == kHashBytes && hash.size() == kHashBytes &&
         CRYPTO_memcmp(computed.data(), hash.data(), kHashBytes) == 0;
}

std::string login_fingerprint(ByteView key, std::string_view hash, std::string_view password) {
  std::string login;
  ByteWriter writer(login);
  writer.sized(hash);
  writer.sized(password);
  std::string digest(EVP_MAX_MD_SIZE, '\0');
  unsigned size = 0;
  ASSERT(HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()), input_bytes(login), login.size(),
              output_bytes(digest), &size) != nullptr);
  digest.resize(size);
  return digest;
}

}  // namespace conclave::access
