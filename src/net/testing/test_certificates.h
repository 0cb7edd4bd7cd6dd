// Creates a CA and certificates for tests, in a temporary directory.
#pragma once

#include <gtest/gtest.h>

#include <ctime>
#include <string>
#include <vector>

#include "env/testing/temporary_directory.h"
#include "net/tls/certificates.h"
#include "net/tls/tls.h"

namespace conclave::net {

class TestAuthority {
 public:
  TestAuthority(env::TemporaryDirectory& directory, std::string name) : directory_(directory), name_(std::move(name)) {
    const int64_t now = std::time(nullptr);
    auto made = make_certificate_authority(name_, {.from = now - 3600, .until = now + 3600});
    EXPECT_TRUE(made.has_value());
    ca_certificate_and_key_ = std::move(*made);
    ca_path_ = directory_.write(name_ + ".pem", ca_certificate_and_key_.certificate);
  }
  [[nodiscard]] const std::string& ca() const { return ca_path_; }

  // Issues a certificate. The returned files also name this CA as the trusted one.
  TlsFiles issue(CertificateUse use, const std::string& name, std::vector<std::string> hosts = {},
                 int64_t valid_seconds = 3600) {
    const int64_t now = std::time(nullptr);
    const int64_t until = now + valid_seconds;
    auto made =
        issue_certificate(ca_certificate_and_key_, {.name = name,
                                                    .use = use,
                                                    .hosts = std::move(hosts),
                                                    .validity = {.from = std::min(now, until) - 3600, .until = until}});
    EXPECT_TRUE(made.has_value()) << made.error().message;
    const std::string base = name_ + "-" + name + "-" + std::to_string(++issued_count_);
    return {.certificate = directory_.write(base + ".pem", made->certificate),
            .key = directory_.write(base + ".key", made->key),
            .ca = ca_path_};
  }

 private:
  env::TemporaryDirectory& directory_;
  const std::string name_;
  CertificateAndKey ca_certificate_and_key_;
  std::string ca_path_;
  int issued_count_ = 0;
};

inline std::shared_ptr<const TlsContext> load_tls(TlsRole role, const TlsFiles& files,
                                                  const std::vector<std::string>& protocols = {}) {
  auto loaded = TlsContext::load(role, files, protocols);
  EXPECT_TRUE(loaded.has_value()) << loaded.error().message;
  return loaded ? *loaded : nullptr;
}

}  // namespace conclave::net
