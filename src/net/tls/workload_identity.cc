#include "net/tls/workload_identity.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <climits>
#include <cstddef>
#include <vector>

#include "base/assert.h"

namespace conclave::net {
namespace {

constexpr size_t kSpiffeIdBytesMax = 2048;
constexpr int kNoChain = INT_MAX;

int length_of_chain_to(x509_store_st& anchors, const ssl_st& session) {
  const std::unique_ptr<X509_STORE_CTX, decltype(&X509_STORE_CTX_free)> check(X509_STORE_CTX_new(),
                                                                              X509_STORE_CTX_free);
  const bool is_trusted = check &&
                          X509_STORE_CTX_init(check.get(), &anchors, SSL_get0_peer_certificate(&session),
                                              SSL_get_peer_cert_chain(&session)) == 1 &&
                          X509_STORE_CTX_set_default(check.get(), "ssl_client") == 1 &&
                          X509_verify_cert(check.get()) == 1;
  ERR_clear_error();
  return is_trusted ? sk_X509_num(X509_STORE_CTX_get0_chain(check.get())) : kNoChain;
}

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

}  // namespace

std::shared_ptr<x509_store_st> load_trust_anchors(const std::string& path) {
  std::shared_ptr<x509_store_st> anchors(X509_STORE_new(), X509_STORE_free);
  ASSERT(anchors != nullptr);
  if (!path.empty()) (void)X509_STORE_load_file(anchors.get(), path.c_str());
  X509_STORE_set_flags(anchors.get(), X509_V_FLAG_PARTIAL_CHAIN);
  ERR_clear_error();
  return anchors;
}

bool is_workload(const ssl_st& session, x509_store_st& client_cas, x509_store_st& workload_cas) {
  const int to_client_ca = length_of_chain_to(client_cas, session);
  const int to_workload_ca = length_of_chain_to(workload_cas, session);
  // A file may have changed between two readings. The common name then counts for nothing.
  if (to_client_ca == kNoChain) return true;
  return to_workload_ca == to_client_ca ? !spiffe_id_of(session).empty() : to_workload_ca < to_client_ca;
}

std::string spiffe_id_of(const ssl_st& session) {
  X509* const certificate = SSL_get0_peer_certificate(&session);
  const uint32_t flags = X509_get_extension_flags(certificate);
  const bool may_sign =
      (flags & EXFLAG_CA) != 0 ||
      ((flags & EXFLAG_KUSAGE) != 0 && (X509_get_key_usage(certificate) & (KU_KEY_CERT_SIGN | KU_CRL_SIGN)) != 0);
  const std::vector<std::string> uris = uris_of(certificate);
  return !may_sign && uris.size() == 1 && is_spiffe_id_of_workload(uris.front()) ? uris.front() : "";
}

bool is_spiffe_id_of_workload(std::string_view uri) {
  constexpr std::string_view kScheme = "spiffe://";
  constexpr std::string_view kOfDomain = "abcdefghijklmnopqrstuvwxyz0123456789.-_";
  if (uri.size() > kSpiffeIdBytesMax || !uri.starts_with(kScheme)) return false;
  uri.remove_prefix(kScheme.size());
  const size_t path = uri.find_first_not_of(kOfDomain);
  if (path == 0 || path == std::string_view::npos) return false;
  const auto is_allowed = [&](char each) { return kOfDomain.contains(each) || (each >= 'A' && each <= 'Z'); };
  for (uri.remove_prefix(path); !uri.empty();) {
    const std::string_view segment = uri.substr(1, uri.find('/', 1) - 1);
    if (uri.front() != '/' || segment.empty() || segment == "." || segment == ".." ||
        !std::ranges::all_of(segment, is_allowed))
      return false;
    uri.remove_prefix(segment.size() + 1);
  }
  return true;
}

}  // namespace conclave::net
