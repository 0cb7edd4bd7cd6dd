#include "server/monitoring/certificates.h"

#include <algorithm>

#include <fmt/format.h>

#include "calendar/time_zone.h"
#include "server/log/log.h"
#include "server/monitoring/findings.h"

namespace conclave::server {

void CertificateMonitor::set(std::string_view port, const net::TlsContext& context) {
  std::erase_if(certificates_, [port](const api::CertificateMetrics& each) { return each.port == port; });
  for (const net::CertificateExpiry& end : context.ends()) {
    certificates_.push_back({.port = std::string(port), .file = end.file, .ends = end.ends, .begins = end.begins});
  }
}

void CertificateMonitor::log_expiry(int64_t wall_seconds, bool only_expiring) const {
  for (const api::CertificateMetrics& each : certificates_) {
    const LogFields fields = {{"port", each.port}, {"file", each.file}, {"ends", calendar::format_utc(each.ends)}};
    const int64_t left = each.ends - wall_seconds;
    if (left <= 0) {
      log_error("certificate_expired", "a certificate has expired: others will refuse it", fields);
    } else if (left <= certificate_warning_seconds(each.begins, each.ends)) {
      log_warning("certificate_ends", "a certificate expires soon; replace it", fields);
    } else if (!only_expiring) {
      log_info("certificate", "a certificate was read", fields);
    }
  }
}

void CertificateMonitor::log_tls_refusal(Instant now, std::string_view port, std::string_view why,
                                         const std::string& from) {
  std::erase_if(refusal_logged_at_, [now](const auto& each) { return now - each.second >= kRefusalLogInterval; });
  if (refusal_logged_at_.size() >= kRefusalReasonsMax ||
      !refusal_logged_at_.emplace(fmt::format("{} {}", port, why), now).second)
    return;
  log_warning("tls_refused", "a connection was refused because TLS negotiation failed",
              {{"port", std::string(port)}, {"why", std::string(why)}, {"from", from}});
}

}  // namespace conclave::server
