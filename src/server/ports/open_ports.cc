#include "server/ports/open_ports.h"

#include <algorithm>
#include <ranges>

#include "server/log/log.h"

namespace conclave::server {

// A starting server does not know yet whether access control is enabled, so the warnings must be true in both cases.
void warn_of_open_ports(const StartupPlan& plan) {
  const auto warn = [](const char* port, std::string_view text) { log_warning("open_to_all", text, {{"port", port}}); };
  if (plan.anonymous_clients == AnonymousClients::kAllowed) {
    warn("client",
         "--allow-anonymous or --insecure-plaintext has opened --client-listen: whoever reaches it may read and write "
         "everything unless access control is enabled (`conclave auth init`)");
  }
  if (plan.is_peer_port_open) {
    warn("peer",
         "other servers need no certificate, and whoever reaches --peer-listen may read and write everything, even if "
         "access control is enabled");
  }
}

void describe_client_port(const StartupPlan& plan, const ClientAccess& access, v1::ServerCondition& condition) {
  constexpr int kDomainsNamedMax = 5;
  if (access.workloads != nullptr && !access.workloads->unbound_files().empty()) {
    if (const std::vector<std::string> domains = api::trust_domains_of_users(access.rules); domains.size() > 1) {
      for (const std::string& file : access.workloads->unbound_files()) condition.add_unbound_workload_cas(file);
      for (const std::string& domain : domains | std::views::take(kDomainsNamedMax))
        condition.add_trust_domains(domain);
    }
  }
  if (access.rules.enabled()) return;

  condition.set_is_client_port_open(plan.anonymous_clients == AnonymousClients::kAllowed);
  condition.set_refuses_all_clients(plan.anonymous_clients == AnonymousClients::kRefused);
  const auto is_within = [&access](const std::optional<Instant>& at, Duration time) {
    return at && access.now - *at < time;
  };
  if (plan.anonymous_clients == AnonymousClients::kNeedCertificate) {
    condition.set_refuses_workloads(access.workloads != nullptr);
    condition.set_refuses_proxied_clients(is_within(access.seen.last_proxy_refused_at, std::chrono::hours(1)));
  }
  // A client that was told that access control is off does not log in again, however long it runs.
  if (const std::optional<Instant> at = access.seen.last_unchecked_login_at;
      at && is_within(at, std::chrono::weeks(1))) {
    condition.set_unchecked_login_age_ms(
        static_cast<uint64_t>(std::max<int64_t>(0, to_milliseconds(access.now - *at))));
    condition.set_unchecked_login_from(access.seen.last_unchecked_login_from);
  }
}

}  // namespace conclave::server
