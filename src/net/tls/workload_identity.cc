#include "net/tls/workload_identity.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include <fmt/format.h>

#include "base/ascii.h"
#include "base/assert.h"
#include "net/tcp/address.h"

namespace conclave::net {
namespace {

constexpr size_t kSpiffeIdBytesMax = 2048;
constexpr std::string_view kSpiffeScheme = "spiffe://";
constexpr std::string_view kTrustDomainCharacters = "abcdefghijklmnopqrstuvwxyz0123456789.-_";

// The trust domains that one CA's certificate names.
using TrustDomains = std::vector<std::string>;

std::vector<std::string> uris_of(const X509* certificate) {
  const std::unique_ptr<GENERAL_NAMES, decltype(&GENERAL_NAMES_free)> names(
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)),
      GENERAL_NAMES_free);
  std::vector<std::string> uris;
  for (int i = 0; names && i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(names.get(), i);
    if (name->type != GEN_URI) continue;
    const ASN1_STRING* const uri = name->d.uniformResourceIdentifier;
    uris.emplace_back(reinterpret_cast<const char*>(ASN1_STRING_get0_data(uri)),
                      static_cast<size_t>(ASN1_STRING_length(uri)));
  }
  return uris;
}

// A URI with a path names no domain. Istio's older intermediate CAs have their own service account there, under a
// default domain that need not be the mesh's.
TrustDomains trust_domains_of(const X509* authority) {
  TrustDomains domains;
  for (const std::string& uri : uris_of(authority)) {
    std::string domain = in_lower_case(uri);
    if (!domain.starts_with(kSpiffeScheme)) continue;
    domain.erase(0, kSpiffeScheme.size());
    if (domain.ends_with('/')) domain.pop_back();
    if (!domain.contains('/')) domains.push_back(std::move(domain));
  }
  return domains;
}

std::vector<TrustDomains> trust_domains_of(const STACK_OF(X509) * certificates) {
  const int count = certificates == nullptr ? 0 : sk_X509_num(certificates);
  std::vector<TrustDomains> all;
  all.reserve(static_cast<size_t>(count));
  for (int i = 0; i < count; ++i) all.push_back(trust_domains_of(sk_X509_value(certificates, i)));
  return all;
}

std::vector<TrustDomains> trust_domains_in(x509_store_st& anchors) {
  STACK_OF(X509)* const certificates = X509_STORE_get1_all_certs(&anchors);
  std::vector<TrustDomains> all = trust_domains_of(certificates);
  sk_X509_pop_free(certificates, X509_free);
  return all;
}

// Has an element for each certificate from the client's own to the anchor, or none if there is no such chain.
std::vector<TrustDomains> chain_to(x509_store_st& anchors, const ssl_st& session) {
  const std::unique_ptr<X509_STORE_CTX, decltype(&X509_STORE_CTX_free)> check(X509_STORE_CTX_new(),
                                                                              X509_STORE_CTX_free);
  const bool is_trusted = check &&
                          X509_STORE_CTX_init(check.get(), &anchors, SSL_get0_peer_certificate(&session),
                                              SSL_get_peer_cert_chain(&session)) == 1 &&
                          X509_STORE_CTX_set_default(check.get(), "ssl_client") == 1 &&
                          X509_verify_cert(check.get()) == 1;
  ERR_clear_error();
  return is_trusted ? trust_domains_of(X509_STORE_CTX_get0_chain(check.get())) : std::vector<TrustDomains>();
}

size_t length_of(const std::vector<TrustDomains>& chain) {
  return chain.empty() ? SIZE_MAX : chain.size();
}

bool vouches(const TrustDomains& of_ca, std::string_view of_flag, std::string_view domain) {
  return (of_flag.empty() || of_flag == domain) && (of_ca.empty() || std::ranges::count(of_ca, domain) > 0);
}

// An empty path trusts nothing.
std::shared_ptr<x509_store_st> load_trust_anchors(const std::string& path) {
  std::shared_ptr<x509_store_st> anchors(X509_STORE_new(), X509_STORE_free);
  ASSERT(anchors != nullptr);
  if (!path.empty()) (void)X509_STORE_load_file(anchors.get(), path.c_str());
  X509_STORE_set_flags(anchors.get(), X509_V_FLAG_PARTIAL_CHAIN);
  ERR_clear_error();
  return anchors;
}

// Returns an empty string unless the client's certificate is a valid document of a workload.
std::string spiffe_id_of(const ssl_st& session) {
  X509* const certificate = SSL_get0_peer_certificate(&session);
  const uint32_t flags = X509_get_extension_flags(certificate);
  const bool may_sign =
      (flags & EXFLAG_CA) != 0 ||
      ((flags & EXFLAG_KUSAGE) != 0 && (X509_get_key_usage(certificate) & (KU_KEY_CERT_SIGN | KU_CRL_SIGN)) != 0);
  const std::vector<std::string> uris = uris_of(certificate);
  return !may_sign && uris.size() == 1 && !trust_domain_of_workload(uris.front()).empty() ? uris.front() : "";
}

}  // namespace

Result<std::vector<WorkloadCa>> parse_workload_cas(std::string_view list) {
  std::vector<WorkloadCa> cas;
  for (const std::string_view item : split_list(list)) {
    const size_t sign = item.find('=');
    std::string_view domain = trimmed(item.substr(0, sign));
    if (domain.starts_with(kSpiffeScheme)) domain.remove_prefix(kSpiffeScheme.size());
    // A directory's name may contain the sign too.
    if (sign == std::string_view::npos || (domain.contains('/') && !item.starts_with(kSpiffeScheme))) {
      cas.push_back({.file = std::string(item)});
      continue;
    }
    const std::string_view file = trimmed(item.substr(sign + 1));
    if (domain.empty() || file.empty() || domain.find_first_not_of(kTrustDomainCharacters) != std::string_view::npos) {
      return fail(ErrorCode::kInvalidArgument,
                  "--workload-ca: '{}' is neither FILE nor TRUST_DOMAIN=FILE, with a domain in lower case such as "
                  "corp.example",
                  item);
    }
    cas.push_back({.file = std::string(file), .trust_domain = std::string(domain)});
  }
  return cas;
}

std::string_view trust_domain_of_workload(std::string_view uri) {
  if (uri.size() > kSpiffeIdBytesMax || !uri.starts_with(kSpiffeScheme)) return {};
  uri.remove_prefix(kSpiffeScheme.size());
  const size_t path = uri.find_first_not_of(kTrustDomainCharacters);
  if (path == std::string_view::npos) return {};
  const std::string_view domain = uri.substr(0, path);
  const auto is_allowed = [](char each) {
    return kTrustDomainCharacters.contains(each) || (each >= 'A' && each <= 'Z');
  };
  for (uri.remove_prefix(path); !uri.empty();) {
    const std::string_view segment = uri.substr(1, uri.find('/', 1) - 1);
    if (uri.front() != '/' || segment.empty() || segment == "." || segment == ".." ||
        !std::ranges::all_of(segment, is_allowed))
      return {};
    uri.remove_prefix(segment.size() + 1);
  }
  return domain;
}

WorkloadTrust::WorkloadTrust(const TlsFiles& files) : client_cas_(load_trust_anchors(files.ca)) {
  for (const WorkloadCa& ca : files.workload_cas) {
    bundles_.push_back({.trust_domain = ca.trust_domain, .cas = load_trust_anchors(ca.file)});
    if (ca.trust_domain.empty() && std::ranges::any_of(trust_domains_in(*bundles_.back().cas), &TrustDomains::empty))
      unbound_files_.push_back(ca.file);
  }
}

std::optional<CertificateNames> WorkloadTrust::names_of_workload(const ssl_st& session) const {
  const std::string id = spiffe_id_of(session);
  const std::string_view domain = trust_domain_of_workload(id);
  size_t to_workload_ca = SIZE_MAX;
  bool is_vouched_for = false;
  for (const Bundle& bundle : bundles_) {
    const std::vector<TrustDomains> chain = chain_to(*bundle.cas, session);
    if (chain.empty() || chain.size() > to_workload_ca) continue;
    // A partner's CA may be below our own root. Its flag must not be bypassed by way of that root.
    if (chain.size() < to_workload_ca) is_vouched_for = false;
    to_workload_ca = chain.size();
    is_vouched_for = is_vouched_for || std::ranges::all_of(chain, [&](const TrustDomains& each) {
                       return vouches(each, bundle.trust_domain, domain);
                     });
  }
  // There may be no chain at all, if a file has changed between two readings. The common name then counts for nothing.
  const size_t to_client_ca = length_of(chain_to(*client_cas_, session));
  if (to_client_ca != SIZE_MAX && (to_client_ca == to_workload_ca ? id.empty() : to_client_ca < to_workload_ca))
    return std::nullopt;

  CertificateNames names{.kind = CertificateKind::kWorkload};
  if (id.empty()) {
    names.why_no_user =
        "a workload's certificate needs one URI, which is a SPIFFE ID with a path, and must not be a CA's";
  } else if (!is_vouched_for) {
    names.why_no_user = fmt::format("the CA of the certificate for {} does not vouch for that trust domain", id);
  } else {
    names.user = id;
  }
  return names;
}

bool WorkloadTrust::has_ca_for(std::string_view trust_domain) const {
  return std::ranges::any_of(bundles_, [trust_domain](const Bundle& bundle) {
    return std::ranges::any_of(trust_domains_in(*bundle.cas), [&](const TrustDomains& each) {
      return vouches(each, bundle.trust_domain, trust_domain);
    });
  });
}

}  // namespace conclave::net
