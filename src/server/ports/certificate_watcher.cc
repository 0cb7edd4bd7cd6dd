#include "server/ports/certificate_watcher.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "net/server.h"
#include "net/tls/renewable_tls.h"
#include "server/log/log.h"

namespace conclave::server {

CertificateWatcher::CertificateWatcher(const ServerOptions& options, net::Loop& loop, Callbacks callbacks)
    : options_(options), loop_(loop), callbacks_(std::move(callbacks)) {
  if (options.client_tls != net::TlsFiles()) ports_.push_back({.name = kClientPort, .files = options.client_tls});
  if (options.peer_tls != net::TlsFiles()) ports_.push_back({.name = kPeerPort, .files = options.peer_tls});
}

// `member` is the name that a peer certificate must have, or empty for any.
CertificateWatcher::Reading CertificateWatcher::read(const Port& port, const std::string& member) {
  // The version is read first, so that a change during the load is seen next time.
  Reading reading{.version = net::version_of_files(port.files).value_or("")};
  const bool is_for_peers = port.name == kPeerPort;
  reading.context = is_for_peers ? net::TlsContext::load(net::TlsRole::kPeer, port.files, {})
                                 : net::TlsContext::load(net::TlsRole::kServer, port.files, net::server_protocols());
  if (!reading.context) return reading;
  const net::TlsContext& context = **reading.context;
  if (is_for_peers && !member.empty() && !context.identifies_member(member)) {
    reading.context = fail(ErrorCode::kInvalidArgument,
                           "certificate {}: it does not name this server, '{}': the others would refuse it. `conclave "
                           "cert issue {} --peer` makes one",
                           port.files.certificate, member, member);
    return reading;
  }
  // The client port's CA is that of the clients, which need not have issued the server's certificate.
  if (!is_for_peers && !context.is_own_certificate_for_servers()) {
    reading.acceptable =
        fail(ErrorCode::kInvalidArgument, "certificate {}: its purpose is not to identify a server (serverAuth)",
             port.files.certificate);
  } else if (!is_for_peers && !context.is_own_certificate_current()) {
    reading.has_only_wrong_dates = true;
    reading.acceptable =
        fail(ErrorCode::kInvalidArgument, "certificate {}: it has expired or is not yet valid", port.files.certificate);
  } else if (const std::optional<std::string> why = is_for_peers ? context.why_own_ca_rejects() : std::nullopt) {
    reading.acceptable = fail(ErrorCode::kInvalidArgument, "certificate {}: the CA file {} rejects it: {}",
                              port.files.certificate, port.files.ca, *why);
  }
  return reading;
}

std::optional<CertificateWatcher::Reading> CertificateWatcher::read_again(const Port& port, const std::string& member,
                                                                          Cause cause) {
  if (cause != Cause::kSignal && port.version.empty()) return std::nullopt;
  if (cause != Cause::kChange) return read(port, member);
  const Result<std::string> version = net::version_of_files(port.files);
  if (!version) return Reading{.context = std::unexpected(version.error())};
  // Unusable files are read again although they are the same, because a certificate also becomes valid with time.
  if (*version == port.version && port.unusable_since == kNever) return std::nullopt;
  return read(port, member);
}

std::string CertificateWatcher::required_member() const {
  return callbacks_.has_peers() ? options_.name : "";
}

Status CertificateWatcher::open() {
  for (Port& port : ports_) RETURN_IF_ERROR(apply(port, read(port, required_member()), Cause::kStart));
  return {};
}

void CertificateWatcher::start() {
  if (!has_tls()) return;
  loop_.call_at(loop_.now() + kPollInterval, [this] { check(Cause::kChange, [this](const Status&) { start(); }); });
}

void CertificateWatcher::reload(std::function<void(const Status&)> done) {
  check(Cause::kSignal, std::move(done));
}

void CertificateWatcher::check_for_restart(std::function<void(const Status&)> done) {
  check(Cause::kPermit, std::move(done));
}

void CertificateWatcher::check(Cause cause, std::function<void(const Status&)> done) {
  const auto readings = std::make_shared<std::vector<std::optional<Reading>>>();
  thread_.run(
      [readings, cause, ports = ports_, member = required_member()] {
        for (const Port& port : ports) {
          readings->push_back(read_again(port, member, cause));
        }
      },
      [this, readings, cause, done = std::move(done)] {
        Status first_error;
        for (size_t i = 0; i < ports_.size(); ++i) {
          const std::optional<Reading>& reading = readings->at(i);
          const Status applied = reading ? apply(ports_[i], *reading, cause) : Status();
          if (first_error) first_error = applied;
          if (first_error && reading && cause == Cause::kPermit) first_error = reading->acceptable;
        }
        done(first_error);
      });
}

Status CertificateWatcher::apply(Port& port, const Reading& reading, Cause cause) {
  // A certificate that looks unacceptable is used if there is no better one. Servers may trust each other's CAs and not
  // their own, and those must still start and renew. SIGHUP also overrules the dates of the client port's certificate.
  const bool takes_any = !port.was_acceptable || (cause == Cause::kSignal && reading.has_only_wrong_dates);
  if (!reading.context || (!reading.acceptable && !takes_any)) {
    const Error& error = reading.context ? reading.acceptable.error() : reading.context.error();
    if (cause != Cause::kStart) {
      report(port, fmt::format("the {} port keeps its old certificates: {}", port.name, error.message), cause);
    }
    return std::unexpected(error);
  }
  const bool needs_change = cause == Cause::kChange || cause == Cause::kPermit;
  if (!needs_change || reading.version != port.version) {
    port.context = *reading.context;
    // A file that was missing for a moment must not be taken for a pipe, which is never read again.
    if (!reading.version.empty()) port.version = reading.version;
    if (needs_change) {
      log_info("certificates_renewed", "the TLS files have changed, and new connections use them",
               {{"port", std::string(port.name)}});
    }
    if (cause != Cause::kStart) callbacks_.on_renewed(port.name, port.context);
  }
  port.was_acceptable = reading.acceptable.has_value();
  // The client port's dates have findings of their own.
  if (reading.acceptable || reading.has_only_wrong_dates) {
    port.unusable_since = kNever;
    port.problem.clear();
  } else {
    const std::string_view who = port.name == kPeerPort ? "the other servers" : "clients";
    report(port, fmt::format("{} may refuse its {}", who, reading.acceptable.error().message), cause);
  }
  return {};
}

void CertificateWatcher::report(Port& port, std::string problem, Cause cause) {
  port.unusable_since = std::min(port.unusable_since, loop_.now());
  const bool may_be_in_progress =
      cause == Cause::kChange && port.problem.empty() && loop_.now() - port.unusable_since < kGracePeriod;
  if (may_be_in_progress || problem == port.problem) return;
  port.problem = std::move(problem);
  log_warning("certificate_refused", "the TLS files need repair",
              {{"port", std::string(port.name)}, {"why", port.problem}});
}

CertificateWatcher::Context CertificateWatcher::context_of(std::string_view port) const {
  const auto found = std::ranges::find(ports_, port, &Port::name);
  return found == ports_.end() ? nullptr : found->context;
}

std::vector<std::string> CertificateWatcher::problems() const {
  std::vector<std::string> problems;
  for (const Port& port : ports_) {
    if (!port.problem.empty()) problems.push_back(port.problem);
  }
  return problems;
}

}  // namespace conclave::server
