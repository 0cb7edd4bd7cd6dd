// Names the workloads of SPIRE, Istio and the like, by the SPIFFE specification of X.509 documents. Whoever runs a pod
// may choose the common name that such a CA signs, so only the URI counts.
//
// A CA vouches only for the trust domain that its flag or its certificate names, and for any if neither names one. That
// holds for the intermediate CAs of a chain too. So a partner's CA in the bundle cannot issue our own workloads' IDs.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "net/tls/tls.h"

struct ssl_st;
struct x509_store_st;

namespace conclave::net {

// Parses a list of FILE or TRUST_DOMAIN=FILE, separated by commas. Fails with kInvalidArgument.
[[nodiscard]] Result<std::vector<WorkloadCa>> parse_workload_cas(std::string_view list);
// Returns an empty string unless the URI is the SPIFFE ID of a workload.
[[nodiscard]] std::string_view trust_domain_of_workload(std::string_view uri);

class WorkloadTrust {
 public:
  // OpenSSL must have loaded the files successfully before.
  explicit WorkloadTrust(const TlsFiles& files);

  // Returns nothing if the verified certificate of the session's client is from the clients' CA. One CA may be below
  // another, and then the nearer one decides. If the same CA is in both, a certificate with a SPIFFE ID is a
  // workload's.
  [[nodiscard]] std::optional<CertificateNames> names_of_workload(const ssl_st& session) const;
  [[nodiscard]] bool has_ca_for(std::string_view trust_domain) const;
  // Returns the files with a CA that vouches for every trust domain.
  [[nodiscard]] const std::vector<std::string>& unbound_files() const { return unbound_files_; }

 private:
  struct Bundle {
    std::string trust_domain;  // from the flag; may be empty
    std::shared_ptr<x509_store_st> cas;
  };

  std::shared_ptr<x509_store_st> client_cas_;
  std::vector<Bundle> bundles_;
  std::vector<std::string> unbound_files_;
};

}  // namespace conclave::net
