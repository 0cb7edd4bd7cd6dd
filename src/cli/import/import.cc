// Implements `conclave import`, which copies a running etcd into an empty cluster (docs/start/moving-from-etcd.md).
#include <unistd.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "cli/framework/commands.h"
#include "cli/framework/common.h"
#include "cli/framework/segment_flag.h"
#include "cli/import/import_changes.h"
#include "cli/import/import_comparison.h"
#include "cli/import/import_leases.h"
#include "cli/import/import_writer.h"
#include "cli/kv/kv_usage.h"
#include "server/recovery/empty_cluster.h"
#include "server/recovery/rebuild_cluster.h"
#include "text/plural.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

// Without --follow the import may run unattended, so it fails if a cluster is unreachable for this long.
constexpr Duration kImportOutageTimeout = 1min;
// The maximum number of attempts at the full copy. The count is reset once the import has caught up and follows the
// source.
constexpr int kCopyAttemptsMax = 5;
constexpr Duration kImportPollInterval = 20ms;
// With --follow, the cutover (`switch`) waits until the source has received no put for this long.
constexpr Duration kQuietTimeBeforeSwitch = 1s;
// If changes that are known to exist do not arrive within this time, the watch is opened again.
constexpr Duration kStalledWatchTime = 10s;

constexpr ImportConnection::Side kEtcdSide{
    .name = "the source",
    .access_hint = "--from-user must name a user of etcd who may read all keys, such as root.",
    .address_hint =
        "--from names etcd's client port. With TLS it needs https:// and --from-cacert, and often --from-cert and "
        "--from-key."};

struct Arguments {
  ConnectionFlags common{.timeout = 30s};
  std::string from;
  net::TlsFiles from_tls;
  std::string from_user;
  std::string from_password_file;
  bool follows = false;
  bool starts_over = false;
};

class Import {
 public:
  Import(const Arguments& arguments, ImportConnection& source, ImportConnection& destination)
      : arguments_(arguments),
        console_(source.console()),
        source_(source),
        destination_(destination),
        writer_(destination),
        leases_(source, destination) {}

  Outcome<> run() {
    ASSIGN_OR_RETURN(const auto marker, check_clusters());
    for (ImportConnection* link : {&source_, &destination_})
      link->set_outage_timeout(arguments_.follows ? Duration::max() : kImportOutageTimeout);
    has_written_ = true;
    RETURN_IF_ERROR(writer_.begin(marker));
    if (marker) RETURN_IF_ERROR(leases_.revoke_all());
    while (true) {
      Outcome<> outcome = copy_and_finish();
      if (outcome || outcome.error().code != kLost) return outcome;
      if (++failed_copies_ == kCopyAttemptsMax) {
        return failed(kUnavailable,
                      fmt::format("{}; gave up after {} attempts", outcome.error().message, kCopyAttemptsMax),
                      "If the cause is compaction, let the source keep its history for longer.");
      }
      print_progress(outcome.error().message + "; copying everything again");
      RETURN_IF_ERROR(writer_.restart());
    }
  }
  [[nodiscard]] bool has_written() const { return has_written_; }

 private:
  Outcome<std::optional<mvccpb::KeyValue>> check_clusters();
  Outcome<> check_empty();
  Outcome<int64_t> source_revision();
  Outcome<> copy_and_finish();
  Outcome<> copy_keys();
  void warn_if_quota_is_tight();
  Outcome<> follow();
  Outcome<> apply_changes(ImportChanges& changes);
  Outcome<> catch_up(ImportChanges& changes);
  Outcome<size_t> compare();
  Outcome<> finish(size_t keys, int64_t compared_revision);

  const Arguments& arguments_;
  ImportConsole& console_;
  ImportConnection& source_;
  ImportConnection& destination_;
  ImportWriter writer_;
  ImportLeases leases_;
  int64_t initial_destination_revision_ = 0;  // the destination's revision before the import
  int64_t copied_revision_ = 0;               // the source revision that has been copied so far
  Instant last_put_at_;                       // when the last put arrived from the source
  int failed_copies_ = 0;
  bool has_written_ = false;
};

// Checks that the source can be imported into the destination. Returns the marker key of an earlier, unfinished import
// that --start-over will replace, if there is one.
Outcome<std::optional<mvccpb::KeyValue>> Import::check_clusters() {
  RETURN_IF_ERROR(source_.log_in());
  ASSIGN_OR_RETURN(const int64_t revision, source_.revision());
  // Read the first page of keys now, to fail early if the user may not read all keys.
  RETURN_IF_ERROR(RevisionReader(source_, 0).next());
  ASSIGN_OR_RETURN(initial_destination_revision_, destination_.revision());
  if (source_.cluster_id() == destination_.cluster_id()) {
    return failed(kUsage, "the source and the destination are the same cluster",
                  "--from names the etcd cluster, and --endpoints or CONCLAVE_ENDPOINTS the new cluster.");
  }
  ASSIGN_OR_RETURN(auto marker, writer_.read_marker());
  if (marker && !arguments_.starts_over) {
    return failed(kNegativeResult, "the destination holds an import that is unfinished, or still running",
                  "--start-over deletes all its keys and leases, and copies again.");
  }
  if (!marker) RETURN_IF_ERROR(check_empty());
  if (initial_destination_revision_ <= revision) {
    return failed(
        kNegativeResult,
        fmt::format("the destination is at revision {} and the source at {}, so fencing tokens would go back",
                    initial_destination_revision_, revision),
        fmt::format("Start new servers on directories from `conclave import prepare --above {}`, or rehearse with "
                    "`conclave dev --for-import`.",
                    revision));
  }
  return marker;
}

Outcome<> Import::check_empty() {
  RevisionReader keys(destination_, 0);
  RETURN_IF_ERROR(keys.next());
  ASSIGN_OR_RETURN(const auto leases, destination_.leases());
  if (keys.total() == 0 && leases.empty()) return {};
  return failed(
      kNegativeResult,
      fmt::format("the destination is not empty: it has {} and {}",
                  format_count(static_cast<size_t>(keys.total()), "key"), format_count(leases.size(), "lease")),
      "An import needs a cluster that no client uses yet. --endpoints names it.");
}

Outcome<int64_t> Import::source_revision() {
  ASSIGN_OR_RETURN(const int64_t revision, source_.revision());
  if (revision < copied_revision_) {
    return failed(kNegativeResult,
                  fmt::format("the source went back from revision {} to {}", copied_revision_, revision));
  }
  if (revision >= initial_destination_revision_) {
    return failed(kNegativeResult, fmt::format("the source has reached revision {}, where the destination began",
                                               initial_destination_revision_));
  }
  return revision;
}

Outcome<> Import::copy_and_finish() {
  RETURN_IF_ERROR(copy_keys());
  if (arguments_.follows) return follow();
  ASSIGN_OR_RETURN(const size_t keys, compare());
  ASSIGN_OR_RETURN(const int64_t revision, source_revision());
  RETURN_IF_ERROR(finish(keys, copied_revision_));
  if (revision <= copied_revision_) return {};
  // A script would otherwise move the clients to a cluster that lacks their last writes.
  return failed(kStale,
                fmt::format("the source has advanced to revision {}, and those changes are NOT copied", revision),
                "To copy a source that is in use, import into a new cluster with --follow.");
}

Outcome<> Import::copy_keys() {
  ASSIGN_OR_RETURN(copied_revision_, source_revision());
  // etcd can sort by create revision, but would read all keys for every page. So they are sorted here.
  RevisionReader reader(source_, copied_revision_);
  std::vector<mvccpb::KeyValue> keys;
  ASSIGN_OR_RETURN(std::set<int64_t> leases, source_.leases());
  while (true) {
    ASSIGN_OR_RETURN(auto kv, reader.next());
    if (!kv) break;
    leases.insert(kv->lease());
    keys.push_back(std::move(*kv));
    if (keys.size() % 1000 == 0) source_.show_progress(fmt::format("read {} of {} keys", keys.size(), reader.total()));
  }
  std::ranges::sort(keys, {}, [](const mvccpb::KeyValue& kv) { return kv.create_revision(); });
  // Renewing detects copied leases that have expired at the destination, so that copy() grants them again.
  if (const Outcome<> renewed = leases_.renew_all(); !renewed && renewed.error().code != kLost) return renewed;
  RETURN_IF_ERROR(leases_.copy(leases));
  for (size_t i = 0; i < keys.size(); ++i) {
    const int64_t created = keys[i].create_revision();
    RETURN_IF_ERROR(writer_.put(std::move(keys[i]), created));
    if (i % 100 == 99) source_.show_progress(fmt::format("wrote {} of {} keys", i + 1, keys.size()));
  }
  RETURN_IF_ERROR(writer_.flush());
  print_progress(fmt::format("copied {} and {} as of revision {}", format_count(keys.size(), "key"),
                             format_count(leases_.count(), "lease"), copied_revision_));
  return {};
}

// Writes that are in flight together can pass the quota, so a copy may succeed and leave the clients no room. This is
// no failure, because raising the quota is enough.
void Import::warn_if_quota_is_tight() {
  const std::optional<v1::StatusResponse> view = destination_.endpoints().view(destination_.timeout());
  if (!view) return;
  for (const v1::Finding& finding : view->findings()) {
    if (is_about_quota(finding))
      print_progress(fmt::format("warning: in the destination, {}. {}", finding.text(), finding.what_to_do()));
  }
}

Outcome<> Import::apply_changes(ImportChanges& changes) {
  RETURN_IF_ERROR(leases_.check_none_expired());
  ASSIGN_OR_RETURN(std::vector<mvccpb::Event> events, changes.take());
  if (events.empty()) return console_.pause(kImportPollInterval);
  const int64_t last = events.back().kv().mod_revision();
  std::set<int64_t> leases;
  for (const mvccpb::Event& event : events) leases.insert(event.kv().lease());
  RETURN_IF_ERROR(leases_.copy(leases));
  for (mvccpb::Event& event : events) {
    const int64_t revision = event.kv().mod_revision();
    if (event.type() == mvccpb::Event::DELETE) {
      RETURN_IF_ERROR(writer_.remove(event.kv().key(), revision));
    } else {
      RETURN_IF_ERROR(writer_.put(std::move(*event.mutable_kv()), revision));
      last_put_at_ = console_.now();
    }
  }
  RETURN_IF_ERROR(writer_.flush());
  copied_revision_ = last;
  return {};
}

// Brings keys and leases up to the state that the source has now.
Outcome<> Import::catch_up(ImportChanges& changes) {
  RETURN_IF_ERROR(leases_.refresh_from_source());
  ASSIGN_OR_RETURN(const int64_t target, source_revision());
  Instant last_advance = console_.now();
  while (copied_revision_ < target) {
    const int64_t before = copied_revision_;
    RETURN_IF_ERROR(apply_changes(changes));
    if (copied_revision_ > before) last_advance = console_.now();
    if (console_.now() - last_advance > kStalledWatchTime) {
      print_progress(fmt::format("still waiting for the source's changes after revision {}", copied_revision_));
      RETURN_IF_ERROR(source_revision());
      changes.reopen();
      last_advance = console_.now();
    }
    if (target - copied_revision_ > 10'000) {
      source_.show_progress(fmt::format("{} behind the source", format_count(target - copied_revision_, "revision")));
    }
  }
  return leases_.revoke_ended();
}

Outcome<> Import::follow() {
  ImportChanges changes(source_, copied_revision_);
  last_put_at_ = console_.now();
  RETURN_IF_ERROR(catch_up(changes));
  failed_copies_ = 0;
  warn_if_quota_is_tight();
  print_progress(fmt::format("following the source. To switch, stop its clients, then {}run: kill -USR1 {}",
                             ::tcgetpgrp(STDIN_FILENO) == ::getpgrp() ? "type `switch` here, or " : "", ::getpid()));
  while (true) {
    // Catch up less often when there are many leases, because listing them loads the source in proportion to their
    // number.
    const Duration interval = 1s + static_cast<int64_t>(leases_.count()) * 100us;
    const Instant start = console_.now();
    while (console_.now() - start < (console_.is_switch_requested() ? kQuietTimeBeforeSwitch / 4 : interval)) {
      RETURN_IF_ERROR(apply_changes(changes));
    }
    RETURN_IF_ERROR(catch_up(changes));
    if (!console_.is_switch_requested()) {
      source_.show_progress(fmt::format("in sync with the source at revision {}", copied_revision_), 10s);
      continue;
    }
    // Only puts delay the cutover. Deletes do not, because the leases of the stopped clients keep expiring.
    const Instant put_before = last_put_at_;
    if (console_.now() - put_before < kQuietTimeBeforeSwitch) {
      source_.show_progress(fmt::format(
          "the switch waits until no client writes to the source, which is at revision {}", copied_revision_));
      continue;
    }
    const int64_t compared_revision = copied_revision_;
    ASSIGN_OR_RETURN(const size_t keys, compare());
    RETURN_IF_ERROR(catch_up(changes));
    if (last_put_at_ == put_before) return finish(keys, compared_revision);
    print_progress("a client wrote to the source during the comparison, so the switch waits");
  }
}

Outcome<size_t> Import::compare() {
  Outcome<size_t> keys = compare_clusters(source_, copied_revision_, destination_);
  // A copied lease that has expired would explain a difference. renew_all() then fails with kLost, which restarts the
  // copy.
  if (keys || keys.error().code == kNegativeResult) RETURN_IF_ERROR(leases_.renew_all());
  return keys;
}

Outcome<> Import::finish(size_t keys, int64_t compared_revision) {
  RETURN_IF_ERROR(writer_.finish());
  fmt::print("equal: {} and {}, compared with the source at revision {}\n", format_count(keys, "key"),
             format_count(leases_.count(), "lease"), compared_revision);
  if (copied_revision_ > compared_revision) {
    fmt::print("the deletes up to revision {} are copied too\n", copied_revision_);
  }
  fmt::print("all revisions in the destination are above {}\n", initial_destination_revision_);
  std::fflush(stdout);
  warn_if_quota_is_tight();
  if (leases_.count() > 0)
    print_progress("move the clients now: each lease expires unless it is renewed within its TTL");
  return {};
}

Outcome<> run(const Arguments& arguments) {
  if (arguments.from.empty())
    return failed(kUsage, "--from is required", "It names the etcd cluster to copy: --from HOST:PORT");
  auto from = load_endpoints(arguments.from, arguments.from_tls);
  // The name of a file can pass for a host without a port.
  const bool is_file = ::access(arguments.from.c_str(), F_OK) == 0;
  if (!from || is_file) {
    return failed(
        kUsage,
        "--from: " + (from ? fmt::format("'{}' is a file; write HOST:PORT", arguments.from) : from.error().message),
        is_file ? "An import reads a running etcd. Restore a snapshot file into a temporary one first." : "");
  }
  ASSIGN_OR_RETURN(auto login, load_login("--from", arguments.from_user, arguments.from_password_file, "etcd"));
  auto to = load_endpoints(arguments.common);
  if (!to) return std::unexpected(usage_failure(to.error()));
  ImportConsole console;
  const Duration timeout = arguments.common.timeout;
  ImportConnection source(kEtcdSide, std::move(*from), std::move(login), timeout, console);
  ImportConnection destination({.name = "the destination"}, std::move(*to), nullptr, timeout, console);
  Import job(arguments, source, destination);
  Outcome<> outcome = job.run();
  if (!outcome && outcome.error().code != kStale && job.has_written()) {
    std::string& hint = outcome.error().hint;
    hint += hint.empty() ? "" : "\n  ";
    hint += "The source is unchanged, and the destination is unfinished. To copy again, add --start-over.";
  }
  return outcome;
}

Outcome<> prepare(const server::EmptyClusterOptions& options) {
  const Result<int64_t> revision = server::make_empty_cluster(options);
  if (!revision) {
    return failed(revision.error().code == ErrorCode::kInvalidArgument ? kUsage : kLocalIo, revision.error().message);
  }
  fmt::print("{}: server '{}' of an empty cluster above revision {}\n", escape_controls(options.data),
             escape_controls(options.name), *revision);
  std::fflush(stdout);
  print_progress(options.join.empty()
                     ? fmt::format("start it: conclave start --name {} --data {}", shell_quote(options.name),
                                   shell_quote(options.data))
                     : "prepare the other servers, then start all with the same --join; they need no `conclave init`");
  return {};
}

}  // namespace

void add_import(const Command& top) {
  const auto arguments = std::make_shared<Arguments>();
  const Command command =
      top.add_subcommand("import", "copy the keys and leases of a running etcd into an empty cluster");
  add_connection_flags(command, arguments->common);
  command.add_string("--from", "LIST", arguments->from,
                     "the etcd cluster to copy, HOST:PORT,https://HOST:PORT (required)");
  command.add_switch("--follow", arguments->follows,
                     "keep copying changes until you type `switch` or send SIGUSR1; then compare, and exit");
  command.add_switch("--start-over", arguments->starts_over,
                     "if the destination holds an unfinished import, delete all its keys and leases first");
  command.add_string("--from-cacert", "FILE", arguments->from_tls.ca, "TLS: the CA of etcd (default: the system's)");
  command.add_string("--from-cert", "FILE", arguments->from_tls.certificate, "TLS: the client certificate for etcd");
  command.add_string("--from-key", "FILE", arguments->from_tls.key, "TLS: its key");
  command.add_string("--from-user", "NAME", arguments->from_user, "a user of etcd who may read all keys");
  command.add_string("--from-password-file", "FILE", arguments->from_password_file,
                     "the password of --from-user; - is the standard input (default: ask on the terminal)");
  command.on_run([arguments] { return run(*arguments); });

  const auto options = std::make_shared<server::EmptyClusterOptions>(server::EmptyClusterOptions{.name = "default"});
  const Command prepare_command = command.add_subcommand(
      "prepare", "create the data directory of one server of an empty cluster whose revisions start above etcd's");
  prepare_command.add_string("--data", "DIR", options->data, "the new directory; must not exist, or be empty");
  prepare_command.require("--data");
  prepare_command.add_string("--name", "NAME", options->name,
                             "the server that will use the directory (default: default)");
  prepare_command.add_string(
      "--join", "LIST", options->join,
      "the cluster's servers, NAME=HOST:PORT,...: the same on all of them; omit it for a single server");
  prepare_command.add_number("--above", options->above, {0, server::kBaseRevisionMax},
                             "start above this revision, the same on all servers (default 0)");
  add_segment_flag(prepare_command, options->segment_bytes);
  prepare_command.on_run([prepare_command, options] {
    resolve_segment_flag(prepare_command);
    return prepare(*options);
  });
}

}  // namespace conclave::cli
