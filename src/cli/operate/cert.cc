// Implements `conclave cert init|issue`, which creates a CA and certificates offline.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <ctime>
#include <memory>
#include <system_error>

#include "cli/framework/commands.h"
#include "cli/framework/common.h"
#include "cli/framework/exit_code.h"
#include "cli/framework/files.h"
#include "net/tcp/address.h"
#include "net/tls/certificates.h"
#include "net/tls/tls.h"
#include "text/plural.h"

namespace conclave::cli {
namespace {

constexpr int64_t kDaySeconds = 86'400;
// Certificates are backdated so that machines with a slow clock accept them immediately.
constexpr int64_t kBackdateSeconds = 300;

struct Arguments {
  std::string directory = ".";
  std::string name;
  std::vector<std::string> hosts;
  net::CertificateUse use = net::CertificateUse::kServer;
  int64_t days = 0;
  bool is_peer = false;
  bool is_client = false;
  bool force = false;
};

Outcome<> io_failure(const std::string& path) {
  return failed(kLocalIo, fmt::format("{}: {}", path, std::generic_category().message(errno)));
}

bool exists(const std::string& path) {
  struct stat found{};
  return ::lstat(path.c_str(), &found) == 0;
}

// Writes the file atomically. The temporary file is never more accessible than `mode` allows.
Status write_file(const std::string& path, const std::string& text, mode_t mode) {
  const std::string temporary = path + ".tmp";
  const auto failed = [&](int error) {
    ::unlink(temporary.c_str());
    return fail(ErrorCode::kIo, "{}: {}", path, std::generic_category().message(error));
  };
  ::unlink(temporary.c_str());
  const int file = ::open(temporary.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
  if (file < 0) return fail(ErrorCode::kIo, "{}: {}", temporary, std::generic_category().message(errno));
  const ssize_t written = ::write(file, text.data(), text.size());
  const int error = written < 0 ? errno : 0;
  const bool synced = ::fsync(file) == 0;
  ::close(file);
  if (error != 0 || static_cast<size_t>(written) != text.size() || !synced) return failed(error == 0 ? EIO : error);
  if (::rename(temporary.c_str(), path.c_str()) != 0) return failed(errno);
  return {};
}

// Writes `base`.key and then `base`.pem, so that a certificate never exists without its key.
Outcome<> write_certificate_and_key(const std::string& base, const net::CertificateAndKey& made, bool force) {
  const std::string certificate = base + ".pem";
  const std::string key = base + ".key";
  for (const std::string& path : {certificate, key}) {
    if (!force && exists(path))
      return failed(kNegativeResult, fmt::format("{} already exists", path), "--force replaces it");
  }
  RETURN_IF_ERROR(outcome_of(write_file(key, made.key, 0600), local_failure));
  RETURN_IF_ERROR(outcome_of(write_file(certificate, made.certificate, 0644), local_failure));
  fmt::print("{}\n{}\n", certificate, key);
  return {};
}

net::Validity validity_of(int64_t days) {
  const int64_t now = std::time(nullptr);
  return {.from = now - kBackdateSeconds, .until = now + days * kDaySeconds};
}

Outcome<> init(const Arguments& arguments) {
  const std::string base = arguments.directory + "/ca";
  if (::mkdir(arguments.directory.c_str(), 0700) != 0 && errno != EEXIST) return io_failure(arguments.directory);
  ASSIGN_OR_RETURN(
      const auto made,
      outcome_of(net::make_certificate_authority(arguments.name, validity_of(arguments.days)), usage_failure));
  return write_certificate_and_key(base, made, arguments.force);
}

// Accepts both repeated flags and comma-separated lists.
Result<std::vector<std::string>> hosts_of(const std::vector<std::string>& given) {
  std::vector<std::string> hosts;
  for (const std::string& list : given) {
    for (const std::string_view item : net::split_list(list)) {
      const bool is_wildcard = item.starts_with("*.");
      ASSIGN_OR_RETURN(const std::string host, net::parse_host(is_wildcard ? item.substr(2) : item));
      hosts.push_back(is_wildcard ? "*." + host : host);
    }
  }
  return hosts;
}

Outcome<> issue(const Arguments& arguments) {
  const auto hosts = hosts_of(arguments.hosts);
  if (!hosts) return failed(kUsage, "--host: " + hosts.error().message);
  if (arguments.use == net::CertificateUse::kServer && hosts->empty()) {
    return failed(kUsage, "a server's certificate needs --host: clients check it");
  }
  if (arguments.name.find('/') != std::string::npos || arguments.name == "ca") {
    return failed(kUsage, fmt::format("'{}' cannot be a certificate's name", arguments.name));
  }
  const auto certificate = read_file(arguments.directory + "/ca.pem");
  if (!certificate) return failed(kLocalIo, certificate.error().message, "`conclave cert init` creates a CA.");
  ASSIGN_OR_RETURN(const auto key, outcome_of(read_file(arguments.directory + "/ca.key"), local_failure));
  ASSIGN_OR_RETURN(
      const auto made,
      outcome_of(
          net::issue_certificate(
              {.certificate = *certificate, .key = key},
              {.name = arguments.name, .use = arguments.use, .hosts = *hosts, .validity = validity_of(arguments.days)}),
          usage_failure));
  const auto authority = net::TlsContext::load(net::TlsRole::kClient, {.ca = arguments.directory + "/ca.pem"}, {});
  if (authority && !(*authority)->ends().empty()) {
    // A CA that was made just now for the same number of days ends a moment earlier.
    const int64_t days_left = ((*authority)->ends().front().ends - validity_of(0).until) / kDaySeconds;
    if (days_left + 1 < arguments.days)
      print_progress(fmt::format("warning: the CA expires in {}, and this certificate with it",
                                 format_count(std::max<int64_t>(days_left, 0), "day")));
  }
  const char* const kind = arguments.use == net::CertificateUse::kServer ? "server"
                           : arguments.use == net::CertificateUse::kPeer ? "peer"
                                                                         : "client";
  return write_certificate_and_key(fmt::format("{}/{}-{}", arguments.directory, kind, arguments.name), made,
                                   arguments.force);
}

void add_file_options(const Command& verb, Arguments& arguments) {
  verb.add_string("--dir", "TEXT", arguments.directory, "the directory for the CA and its certificates (default .)");
  verb.add_bounded("--days", arguments.days, {1, 36'500},
                   fmt::format("how long the certificate is valid (default {})", arguments.days));
  verb.add_switch("--force", arguments.force, "overwrite existing files");
}

}  // namespace

void add_cert(const Command& top) {
  const Command cert = top.add_subcommand("cert", "create a CA and certificates for TLS");
  cert.require_subcommand();

  const auto authority = std::make_shared<Arguments>();
  authority->name = "conclave-ca";
  authority->days = 3650;
  const Command make = cert.add_subcommand("init", "create a CA: ca.pem, and its secret key ca.key");
  make.add_string("--name", "TEXT", authority->name, "the CA's name (default conclave-ca)");
  add_file_options(make, *authority);
  make.on_run([authority] { return init(*authority); });

  const auto leaf = std::make_shared<Arguments>();
  leaf->days = 365;
  const Command verb =
      cert.add_subcommand("issue", "issue a certificate: server-NAME.pem, peer-NAME.pem or client-NAME.pem");
  verb.add_required("NAME", leaf->name, "the member's name in --join, or for a client the user's name");
  verb.add_switch("--peer", leaf->is_peer, "issue a peer certificate, for --peer-cert");
  verb.add_switch("--client", leaf->is_client, "issue a client certificate, for --cert");
  verb.forbid_together("--peer", "--client");
  verb.add_string_list("--host", leaf->hosts, "DNS names or addresses under which clients reach the server: HOST,HOST");
  add_file_options(verb, *leaf);
  verb.on_run([leaf] {
    if (leaf->is_peer) leaf->use = net::CertificateUse::kPeer;
    if (leaf->is_client) leaf->use = net::CertificateUse::kClient;
    return issue(*leaf);
  });
}

}  // namespace conclave::cli
