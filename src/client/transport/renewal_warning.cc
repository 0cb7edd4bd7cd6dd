#include "client/transport/renewal_warning.h"

#include <chrono>
#include <utility>

namespace conclave::client {

RenewalWarning::RenewalWarning(net::Loop& loop, std::shared_ptr<net::RenewableTls> tls)
    : loop_(loop), tls_(std::move(tls)) {
  loop.post([this, alive = std::weak_ptr(alive_)] {
    if (!alive.expired()) check();
  });
}

void RenewalWarning::check() {
  const std::shared_ptr<const net::TlsContext> known = tls_->last_read();
  if (known->own_expiry().ends == 0) return;
  // This thread also renews sessions, so it leaves the disk alone while the certificate is young.
  if (net::missed_renewal_of(*known)) {
    if (const auto missed = net::missed_renewal_of(*tls_->current())) warning_.print(missed->text);
  }
  timer_ = loop_.call_at(loop_.now() + std::chrono::seconds(1), [this] { check(); });
}

}  // namespace conclave::client
