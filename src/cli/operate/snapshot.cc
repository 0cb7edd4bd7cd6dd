// Implements `conclave snapshot save|verify|restore`.
#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "cli/calls/endpoints.h"
#include "cli/framework/commands.h"
#include "cli/framework/exit_code.h"
#include "cli/framework/segment_flag.h"
#include "cli/operate/restore_warning.h"
#include "cli/operate/snapshot_output.h"
#include "cli/operate/snapshot_sources.h"
#include "cli/output/json.h"
#include "etcd/rpc.pb.h"
#include "server/recovery/restore.h"
#include "server/recovery/snapshot_file.h"
#include "text/plural.h"
#include "text/short_duration.h"

namespace conclave::cli {
namespace {

// A download is aborted if the server sends nothing for this long.
constexpr Duration kStallTimeout = std::chrono::seconds(30);

struct Arguments {
  ConnectionFlags common;
  std::string file;
  bool json = false;
};

Failure snapshot_failure(const Error& error) {
  if (error.code == ErrorCode::kInvalidArgument) return usage_failure(error);
  return {error.code == ErrorCode::kMalformed || error.code == ErrorCode::kVersion ? kNegativeResult : kLocalIo,
          error.message, ""};
}

// Writes a server's snapshot to the output. run() is called on the command's thread, and the rest on the loop's.
class Download {
 public:
  Download(Endpoints& endpoints, size_t endpoint, SnapshotOutput& output)
      : endpoints_(endpoints), endpoint_(endpoint), output_(output) {}

  Outcome<> run() {
    std::unique_ptr<net::ClientCall> call;
    endpoints_.run_on_loop([&] {
      call = endpoints_.calls().channel(endpoint_).open(
          rpc::etcd::maintenance::kSnapshot.path,
          {.on_message = [this](ByteView message) { on_chunk(message); },
           .on_finished = [this](const net::GrpcStatus& status) { on_finished(status); }});
      call->send({});
      call->half_close();
    });
    wait();
    endpoints_.run_on_loop([&] { call.reset(); });
    RETURN_IF_ERROR(written_);
    if (!final_status_) {
      return std::unexpected(Failure{kUnavailable, "the server stopped responding",
                                     "Try again, or choose another server with --endpoints."});
    }
    if (final_status_->ok()) return {};
    const Answer answer{.status = *final_status_, .message = {}, .endpoint = endpoint_};
    // The server has never caught up.
    if (answer.status.code == net::grpc_code::kFailedPrecondition)
      return failed(kUnavailable, endpoints_.failure_from_status(answer).message);
    Failure failure = endpoints_.failure_of(answer);
    if (has_written() && !output_.is_file())
      failure.hint = "The output is incomplete. A server gives up if nothing is read from the pipe for a minute.";
    return std::unexpected(std::move(failure));
  }
  // Call this after run().
  [[nodiscard]] bool has_written() const { return chunks_ > 0; }

 private:
  void on_chunk(ByteView message) {
    // The lock is held while the output blocks, so that a slow reader is not taken for a silent server.
    const std::lock_guard lock(mutex_);
    if (!written_) return;
    ++chunks_;
    etcdserverpb::SnapshotResponse response;
    if (response.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      written_ = output_.write(response.blob());
    } else {
      written_ = std::unexpected(endpoints_.unparsable_response_failure(endpoint_));
    }
    progress_changed_.notify_one();
  }
  void on_finished(const net::GrpcStatus& status) {
    const std::lock_guard lock(mutex_);
    final_status_ = status;
    progress_changed_.notify_one();
  }
  // Returns when the stream has ended or stalled, or the output has failed.
  void wait() {
    std::unique_lock lock(mutex_);
    while (!final_status_ && written_) {
      const uint64_t before = chunks_;
      if (!progress_changed_.wait_for(lock, kStallTimeout, [&] { return final_status_ || chunks_ != before; })) return;
    }
  }

  Endpoints& endpoints_;
  const size_t endpoint_;
  SnapshotOutput& output_;
  std::mutex mutex_;
  std::condition_variable progress_changed_;
  std::optional<net::GrpcStatus> final_status_;  // mutex_ guards this and the following fields.
  Outcome<> written_;
  uint64_t chunks_ = 0;
};

// Returns the first of the sources that gave a snapshot.
Outcome<SnapshotSource> download_from_any(Endpoints& endpoints, const std::vector<SnapshotSource>& sources,
                                          SnapshotOutput& output) {
  std::optional<Failure> first_failure;
  for (const SnapshotSource& source : sources) {
    Download download(endpoints, source.endpoint, output);
    const Outcome<> done = download.run();
    if (done) return source;
    if (download.has_written()) return std::unexpected(done.error());
    if (!first_failure) first_failure = done.error();
  }
  if (first_failure && first_failure->code == kPermission)
    first_failure->hint = "A snapshot needs a user with the role backup or root.";
  return std::unexpected(first_failure.value_or(Failure{kUnavailable, "no server can be reached", ""}));
}

std::string describe_unconfirmed(Endpoints& endpoints, size_t endpoint, int64_t revision) {
  const std::optional<int64_t> age_ms = state_age_ms(endpoints, endpoint);
  return fmt::format(
      "no quorum confirms the state of {}, so its snapshot may be stale: revision {}, {}",
      endpoints.at(endpoint).text(), revision,
      age_ms ? fmt::format("last known to be current {} ago", format_short_duration(*age_ms)) : "of unknown age");
}

Outcome<> check_replaces_nothing_newer(int64_t revision, const SnapshotOutput& output, const std::string& file) {
  ASSIGN_OR_RETURN(const std::optional<int64_t> replaced, output.replaced_revision());
  if (!replaced || *replaced <= revision) return {};
  return std::unexpected(Failure{kUnavailable,
                                 fmt::format("{} has the higher revision {}, so it is left as it is", file, *replaced),
                                 "To save this server's state all the same, name another file."});
}

// A stale snapshot is written, because it may be the last copy. The command still fails, so that a cron job on a server
// that is cut off does not go on to replace its good backups.
Outcome<> save(const Arguments& arguments) {
  if (arguments.json && arguments.file == server::kStandardStream)
    return failed(kUsage, "-o json needs a FILE, because - writes the snapshot to standard output");
  ASSIGN_OR_RETURN(const std::unique_ptr<SnapshotOutput> output, SnapshotOutput::open(arguments.file));
  ASSIGN_OR_RETURN(Endpoints endpoints, open_endpoints(arguments.common));
  ASSIGN_OR_RETURN(const std::vector<SnapshotSource> sources, find_snapshot_sources(endpoints));
  ASSIGN_OR_RETURN(const SnapshotSource source, download_from_any(endpoints, sources, *output));
  ASSIGN_OR_RETURN(const SnapshotOutput::Checked saved, output->check());
  // Behind a load balancer, the snapshot may have come from another server than the confirmation.
  const bool is_stale = !source.confirmed_revision || saved.revision < *source.confirmed_revision;
  if (is_stale) {
    print_progress(describe_unconfirmed(endpoints, source.endpoint, saved.revision));
    RETURN_IF_ERROR(check_replaces_nothing_newer(saved.revision, *output, arguments.file));
  }
  RETURN_IF_ERROR(output->commit());
  const uint64_t kib = (saved.bytes + 1023) / 1024;
  if (arguments.json) {
    print_json(Json::object({json_bytes("file", arguments.file),
                             {"revision", json_number(saved.revision)},
                             {"bytes", json_number(saved.bytes)},
                             {"stale", is_stale}}));
  } else if (output->is_file()) {
    fmt::print("saved {} ({} KiB)\n", arguments.file, kib);
  } else {
    print_progress(fmt::format("wrote revision {} to standard output ({} KiB)", saved.revision, kib));
  }
  if (!is_stale) return {};
  std::fflush(stdout);
  return failed(kStale, "the snapshot is complete, but may lack the latest writes",
                "Keep it if it may be the last copy. For a current one, give all servers as --endpoints, and see "
                "`conclave status`.");
}

Outcome<> verify(const Arguments& arguments) {
  ASSIGN_OR_RETURN(const auto saved, outcome_of(server::verify_snapshot_file(arguments.file), snapshot_failure));
  if (arguments.json) {
    print_json(Json::object({{"revision", json_number(saved.revision)},
                             {"keys", json_number(saved.keys)},
                             {"leases", json_number(saved.leases)},
                             {"sessions", json_number(saved.sessions)}}));
  } else {
    fmt::print("{} is valid: revision {}, {}, {}, {}\n", server::snapshot_file_name(arguments.file), saved.revision,
               format_count(saved.keys, "key"), format_count(saved.leases, "lease"),
               format_count(saved.sessions, "session"));
  }
  return {};
}

Outcome<> run_restore(const server::RestoreOptions& options) {
  ASSIGN_OR_RETURN(const auto begun, outcome_of(server::restore(options), snapshot_failure));
  fmt::print(
      "{}: server '{}' of the new cluster {:x}; last revision {}, new revisions start above {}, older ones are "
      "compacted\n",
      options.data, options.name, begun.cluster.value(), begun.revision_before, begun.revision);
  std::fflush(stdout);
  if (!begun.has_keys)
    print_progress("warning: this backup has no keys. If it was made after the data was lost, restore an older one");
  warn_if_access_control_is_off(begun);
  print_progress(
      options.join.empty() ? fmt::format("start it: conclave start --name {} --data {}", options.name, options.data)
      : server::parse_join(options.join)->size() == 1
          ? "start it with the same --join"
          : "create the other servers' directories from the same file, then start them all with the same --join");
  return {};
}

}  // namespace

void add_snapshot(const Command& top) {
  const Command snapshot = top.add_subcommand("snapshot", "save, verify and restore backups");
  snapshot.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  Command verb = snapshot.add_subcommand(
      "save", "save the state of a running cluster to a file; exit code 81 if no quorum confirms it");
  add_connection_flags(verb, arguments->common);
  verb.add_required("FILE", arguments->file, "the file to write, or - for standard output");
  add_output_flag(verb, arguments->json);
  verb.on_run([arguments] { return save(*arguments); });

  verb = snapshot.add_subcommand("verify", "verify a snapshot file and summarize its contents");
  verb.add_required("FILE", arguments->file, "a backup, or a file from `etcdctl snapshot save`; - for standard input");
  add_output_flag(verb, arguments->json);
  verb.on_run([arguments] { return verify(*arguments); });

  const auto options = std::make_shared<server::RestoreOptions>(server::RestoreOptions{.name = "default"});
  verb = snapshot.add_subcommand("restore", "create the data directory of one server of a new cluster");
  verb.add_required("FILE", options->file,
                    "the snapshot file, or - for standard input; use the same one for all servers");
  verb.add_required("--data", options->data, "the new directory; must not exist, or be empty");
  verb.add_string("--name", "TEXT", options->name, "the name of the server that will use the directory");
  verb.show_default("--name", options->name);
  verb.add_string(
      "--join", "TEXT", options->join,
      "the new cluster's servers, NAME=HOST:PORT,...: the same on all of them; omit it for a single server");
  verb.add_number("--above", options->above, {0, server::kBaseRevisionMax},
                  "the highest revision or token ever issued; needed only if the clock is not above it");
  verb.add_string("--move-old-to", "DIR", options->move_old_to,
                  "rename an existing --data to this once the file is verified; each name serves for one restore");
  add_segment_flag(verb, options->segment_bytes);
  verb.on_run([verb, options] {
    resolve_segment_flag(verb);
    return run_restore(*options);
  });
}

}  // namespace conclave::cli
