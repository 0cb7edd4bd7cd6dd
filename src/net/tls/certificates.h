// Creates a CA and issues certificates, as PEM with P-256 keys. It reads no files and no clock.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/error.h"

namespace conclave::net {

struct CertificateAndKey {
  std::string certificate;  // PEM
  std::string key;          // PEM, PKCS #8, no passphrase
};

// Both times are in seconds since the Unix epoch.
struct Validity {
  int64_t from = 0;
  int64_t until = 0;
};

enum class CertificateUse : uint8_t {
  kServer,  // presented by a server to its clients
  kPeer,    // presented by both ends of a peer link; names the member
  kClient,
};

struct CertificateRequest {
  std::string name;
  CertificateUse use = CertificateUse::kServer;
  std::vector<std::string> hosts;  // the DNS names and IP addresses that the certificate is valid for
  Validity validity;
};

[[nodiscard]] Result<CertificateAndKey> make_certificate_authority(const std::string& name, Validity validity);
// Fails with kInvalidArgument if a name or host is invalid, or if `authority` is not a readable CA.
[[nodiscard]] Result<CertificateAndKey> issue_certificate(const CertificateAndKey& authority,
                                                          const CertificateRequest& request);

}  // namespace conclave::net
