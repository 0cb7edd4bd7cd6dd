// Certificates tracks when the certificates of the server and its clients expire, for the log, the metrics and the
// status report. It also logs failed TLS handshakes, at most once per reason and minute.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "api/common/metrics.h"
#include "base/time.h"
#include "conclave/v1/cluster.pb.h"
#include "net/tls/client_certificates.h"
#include "net/tls/tls.h"

namespace conclave::server {

class CertificateMonitor {
 public:
  static constexpr Duration kRefusalLogInterval = std::chrono::minutes(1);
  static constexpr size_t kRefusalReasonsMax = 100;

  // Replaces the certificates recorded for `port`, which is "client" or "peer".
  void set(std::string_view port, const net::TlsContext& context);
  [[nodiscard]] const std::vector<api::CertificateMetrics>& all() const { return certificates_; }
  // Logs the expiry date of every certificate, or only of those that expire soon.
  void log_expiry(int64_t wall_seconds, bool only_expiring) const;

  // Finds the clients' certificates that expire soon, and logs each once a day.
  void poll_clients(Instant now, int64_t wall_seconds, net::ClientCertificates& clients);
  [[nodiscard]] const std::vector<v1::ClientCertificate>& ending_clients() const { return ending_clients_; }

  void log_tls_refusal(Instant now, std::string_view port, std::string_view why, const std::string& from);

 private:
  std::vector<api::CertificateMetrics> certificates_;
  std::vector<v1::ClientCertificate> ending_clients_;
  std::map<std::string, Instant> client_logged_at_;
  std::map<std::string, Instant> refusal_logged_at_;  // keyed by port and reason
};

}  // namespace conclave::server
