// Names the workloads of SPIRE, Istio and the like, by the SPIFFE specification of X.509 documents. Whoever runs a pod
// may choose the common name that such a CA signs, so only the URI counts.
#pragma once

#include <memory>
#include <string>
#include <string_view>

struct ssl_st;
struct x509_store_st;

namespace conclave::net {

// The file must have been loaded successfully before. An empty path trusts nothing.
[[nodiscard]] std::shared_ptr<x509_store_st> load_trust_anchors(const std::string& path);
// Returns whether the verified certificate of the session's client is a workload's. One CA may be below the other, and
// then the nearer one decides. If both are the same, a certificate with a SPIFFE ID is a workload's.
[[nodiscard]] bool is_workload(const ssl_st& session, x509_store_st& client_cas, x509_store_st& workload_cas);
// Returns an empty string unless that certificate is a valid document of a workload.
[[nodiscard]] std::string spiffe_id_of(const ssl_st& session);
[[nodiscard]] bool is_spiffe_id_of_workload(std::string_view uri);

}  // namespace conclave::net
