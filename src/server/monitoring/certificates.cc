#include "server/monitoring/certificates.h"

#include <algorithm>

#include <fmt/format.h>

#include "base/to_text.h"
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

void CertificateMonitor::poll_clients(Instant now, int64_t wall_seconds, net::ClientCertificates& clients) {
  constexpr size_t kNamedMax = 20;
  ending_clients_.clear();
  for (const auto& [name, seen] : clients.in_use(now)) {
    const net::RemoteCertificate& certificate = seen.certificate;
    const int64_t warned_from = certificate.ends - certificate_warning_seconds(certificate.begins, certificate.ends);
    if (wall_seconds < warned_from) continue;
    v1::ClientCertificate& ending = ending_clients_.emplace_back();
    ending.set_name(to_short_text(name));
    ending.set_ends(certificate.ends);
    // One that lives for an hour is always recent, so it must also have been shown near its end.
    ending.set_is_recent(now - seen.shown_at <= std::min<Duration>(net::ClientCertificates::kRecent,
                                                                   std::chrono::seconds(wall_seconds - warned_from)));
  }
  std::ranges::sort(ending_clients_, {}, [](const auto& each) { return std::pair(!each.is_recent(), each.ends()); });
  ending_clients_.resize(std::min(ending_clients_.size(), kNamedMax));
  std::erase_if(client_logged_at_, [now](const auto& each) { return now - each.second >= std::chrono::days(1); });
  for (const v1::ClientCertificate& each : ending_clients_) {
    if (!client_logged_at_.emplace(each.name(), now).second) continue;
    log_warning("client_certificate_ends", "a client's certificate expires soon, or has expired; replace it",
                {{"name", each.name()}, {"ends", calendar::format_utc(each.ends())}});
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
