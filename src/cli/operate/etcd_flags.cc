#include "cli/operate/etcd_flags.h"

#include <unistd.h>

#include <algorithm>
#include <ranges>
#include <string>
#include <string_view>

#include <fmt/format.h>

#include "base/ascii.h"
#include "cli/framework/failure.h"

namespace conclave::cli {
namespace {

struct EtcdFlags {
  std::string_view names;  // separated by spaces; a * at the end of one stands for any text
  std::string_view answer;
};

// The first row that matches applies. tools/reference.py writes docs/reference/etcd-flags.md from the rows.
constexpr EtcdFlags kEtcdFlags[] = {
    {"--data-dir", "Use `--data`."},
    {"--wal-dir", "No equivalent: the log is stored in `--data`."},
    {"--config-file", "Use `--config`, with a TOML file."},
    {"--listen-client-urls --listen-client-http-urls",
     "Use `--client-listen HOST:PORT`. One address serves both gRPC and HTTP."},
    {"--advertise-client-urls", "Use `--client-advertise`."},
    {"--listen-peer-urls", "Use `--peer-listen HOST:PORT`."},
    {"--initial-cluster --initial-advertise-peer-urls", "Use `--join NAME=HOST:PORT,...`, which lists every server."},
    {"--initial-cluster-state",
     "For `new`, run `conclave init` once. For `existing`, run `conclave member add`, which prints the start command."},
    {"--initial-cluster-token", "No equivalent: a new cluster's id is derived from `--join`."},
    {"--discovery --discovery-*", "No equivalent: `--join` lists the servers."},
    {"--listen-metrics-urls", "Use `--ops-listen HOST:PORT`."},
    {"--metrics", "No equivalent: `/metrics` always has all metrics."},
    {"--cert-file", "Use `--client-cert`."},
    {"--key-file", "Use `--client-key`."},
    {"--trusted-ca-file --client-cert-auth", "Use `--client-ca`, which also makes client certificates required."},
    {"--peer-cert-file --peer-client-cert-file", "Use `--peer-cert`. The certificate must name its member."},
    {"--peer-key-file --peer-client-key-file", "Use `--peer-key`."},
    {"--peer-trusted-ca-file --peer-client-cert-auth", "Use `--peer-ca`. TLS between servers is always mutual."},
    {"--peer-cert-allowed-cn --peer-cert-allowed-hostname",
     "No equivalent: a peer's certificate must always name its member."},
    {"--auto-tls --peer-auto-tls --self-signed-cert-validity",
     "No equivalent: `conclave cert` creates a CA and certificates."},
    {"--cipher-suites --tls-min-version --tls-max-version",
     "No equivalent: servers always use TLS 1.2 or 1.3, with forward secrecy and authenticated encryption."},
    {"--client-crl-file --peer-crl-file", "No equivalent: revocation lists are not supported."},
    {"--host-whitelist", "Use `--allowed-hosts`, which applies only to browsers."},
    {"--cors", "No equivalent: requests from other sites' pages are not supported."},
    {"--quota-backend-bytes", "Run `conclave setting quota SIZE`, which applies to the whole cluster."},
    {"--election-timeout --heartbeat-interval",
     "Run `conclave setting election-timeout DURATION`. The heartbeat interval is a tenth of it."},
    {"--auto-compaction-retention --auto-compaction-mode",
     "Use `--history-age` and `--history-mib`. Compaction is on by default."},
    {"--snapshot-count", "Use `--snapshot-log-mib`, which counts MiB of log instead of entries."},
    {"--experimental-watch-progress-notify-interval", "Use `--watch-progress-notify-interval`."},
    {"--logger --log-outputs --enable-log-rotation --log-rotation-config-json",
     "No equivalent: the log always goes to stderr. `--log-format` chooses text or JSON."},
    {"--debug --log-package-levels", "Use `--log-level`. Its lowest level is `info`."},
    {"--force-new-cluster", "Run `conclave recover`."},
    {"--max-request-bytes --max-txn-ops", "No equivalent: the limits are fixed at etcd's defaults."},
    {"--max-concurrent-streams", "No equivalent: the limits on streams are fixed."},
    {"--max-learners --experimental-max-learners",
     "No equivalent: a cluster has at most one learner. `conclave member add --replica` adds more servers that do not "
     "vote."},
    {"--pre-vote --strict-reconfig-check --enable-grpc-gateway", "No equivalent: it is always on."},
    {"--corrupt-check-time --experimental-corrupt-check-time --experimental-initial-corrupt-check "
     "--compact-hash-check-time --experimental-compact-hash-check-*",
     "No equivalent: the checks for corruption are always on."},
    {"--max-snapshots --max-wals", "No equivalent: old snapshots and log files are removed automatically."},
    {"--backend-*", "No equivalent: there is no database file to tune."},
    {"--compaction-* --warning-* --socket-reuse-* --initial-election-tick-advance --snapshot-catchup-entries",
     "No equivalent: Conclave has no such setting, so leave it out."},
    {"--unsafe-no-fsync", "No equivalent: writes are always synced to disk."},
    {"--auth-token --auth-token-ttl --bcrypt-cost", "No equivalent: tokens and password hashes have fixed settings."},
    {"--enable-pprof", "No equivalent: pprof profiles only Go programs. `conclave debug bundle` collects diagnostics."},
    {"--enable-v2 --v2-deprecation --proxy --proxy-*", "No equivalent: the v2 API and its proxy are not supported."},
    {"--feature-gates --experimental-*", "No equivalent: Conclave has no feature gates or experimental flags."},
};

bool has_flag(const EtcdFlags& row, std::string_view flag) {
  return std::ranges::any_of(std::views::split(row.names, ' '), [flag](const auto& part) {
    const std::string_view name(part.begin(), part.end());
    return name.ends_with('*') ? flag.starts_with(name.substr(0, name.size() - 1)) : flag == name;
  });
}

// Returns an empty string for a flag that is not in the table.
std::string_view answer_for(std::string_view flag) {
  const auto* const row = std::ranges::find_if(kEtcdFlags, [&](const EtcdFlags& each) { return has_flag(each, flag); });
  return row == std::end(kEtcdFlags) ? "" : row->answer;
}

}  // namespace

void explain_etcd_flags(std::span<const char* const> words) {
  for (const std::string_view word : words) {
    if (!word.starts_with('-')) continue;
    // etcd also accepts its flags with a single dash.
    const std::string flag = fmt::format("{}{}", word.starts_with("--") ? "" : "-", word.substr(0, word.find('=')));
    if (const std::string_view answer = answer_for(flag); !answer.empty())
      print_progress(fmt::format("{} is an etcd flag. {}", flag, answer));
  }
}

std::vector<std::string> explain_etcd_variables() {
  constexpr std::string_view kPrefix = "ETCD_";
  std::vector<std::string> lines;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view variable = *entry;
    const std::string_view name = variable.substr(0, variable.find('='));
    if (!name.starts_with(kPrefix)) continue;
    std::string flag = "--";
    for (const char letter : name.substr(kPrefix.size())) flag += letter == '_' ? '-' : in_lower_case(letter);
    if (const std::string_view answer = answer_for(flag); !answer.empty())
      lines.push_back(fmt::format("{} is an etcd variable, and is ignored. {}", name, answer));
  }
  return lines;
}

}  // namespace conclave::cli
