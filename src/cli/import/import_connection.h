// The connections of `conclave import` and `conclave namespace move` to their source and destination clusters, and
// their terminal interaction.
//
// In all parts of the import, a failure with the code kLost means that the copy has a gap and must be made again.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "cli/calls/endpoints.h"
#include "cli/framework/event_waiter.h"
#include "cli/framework/outcome.h"
#include "etcd/rpc.pb.h"

namespace conclave::cli {

// Handles the import's signals, terminal input and progress messages. Construct it before starting any thread.
class ImportConsole {
 public:
  enum class Job : uint8_t { kImport, kMove };
  explicit ImportConsole(Job job = Job::kImport) : job_(job) {}

  // Sleeps, and fails if a signal asks the process to end.
  [[nodiscard]] Outcome<> pause(Duration duration);
  // Returns whether the user has asked for the cutover, by sending SIGUSR1 or by typing "switch".
  [[nodiscard]] bool is_switch_requested() const { return is_switch_requested_; }
  // Prints a progress message, unless it repeats the previous message or less than `interval` has passed since that
  // one.
  void show_progress(const std::string& text, Duration interval = std::chrono::seconds(2));
  [[nodiscard]] Instant now() { return clock_.now(); }

 private:
  void read_terminal();

  const Job job_;
  const EventWaiter waiter_;
  env::PosixClock clock_;
  bool is_switch_requested_ = false;
  std::string last_text_;
  Instant last_shown_ = clock_.now();
};

// A connection to the source or the destination cluster. It makes idempotent calls, and retries them during outages.
class ImportConnection {
 public:
  // The default hints name the usual connection flags, so a cluster that other flags name needs hints of its own.
  struct Side {
    const char* name;
    const char* access_hint = nullptr;
    const char* address_hint = nullptr;
  };
  // etcd does not accept a password with each call, so the connection to the source uses `login` to get an auth token.
  // A null `login` means no login.
  ImportConnection(Side side, std::vector<Endpoint> endpoints, std::shared_ptr<const net::Credentials> login,
                   Duration timeout, ImportConsole& console);

  // Sets how long calls are retried during an outage. It is zero initially, so that a wrong address fails at once.
  void set_outage_timeout(Duration outage_timeout) { outage_timeout_ = outage_timeout; }
  [[nodiscard]] Outcome<> log_in();

  template <class Request, class Response>
  [[nodiscard]] Outcome<Response> call(rpc::Method<Request, Response> method, const Request& request = Request()) {
    ASSIGN_OR_RETURN(const std::vector<Answer> answers, call_all(method.path, {request.SerializeAsString()}));
    Response response;
    if (!response.ParseFromString(answers.front().message)) {
      return std::unexpected(endpoints_.unparsable_response_failure(answers.front().endpoint));
    }
    return response;
  }
  // Makes the calls concurrently until each has succeeded, or has failed with the gRPC code `acceptable`.
  [[nodiscard]] Outcome<std::vector<Answer>> call_all(std::string_view path, const std::vector<std::string>& requests,
                                                      uint32_t acceptable = net::grpc_code::kOk);
  // Prepares to retry a failed call, by pausing or by logging in again. Returns a failure if the call should not be
  // retried.
  [[nodiscard]] Outcome<> recover_from(const Answer& answer);
  void record_success();

  // Returns the current revision, with a linearizable read.
  [[nodiscard]] Outcome<int64_t> revision();
  [[nodiscard]] Outcome<std::set<int64_t>> leases();
  // The cluster's id, which is zero until revision() has been called.
  [[nodiscard]] uint64_t cluster_id() const { return cluster_id_; }

  [[nodiscard]] const char* name() const { return side_.name; }
  [[nodiscard]] Endpoints& endpoints() { return endpoints_; }
  [[nodiscard]] Duration timeout() const { return timeout_; }
  [[nodiscard]] ImportConsole& console() { return console_; }

 private:
  [[nodiscard]] Failure failure_for(const Answer& answer) const;
  [[nodiscard]] Outcome<> pause_before_retry(const Answer& answer);

  const Side side_;
  Endpoints endpoints_;
  const std::shared_ptr<const net::Credentials> login_;
  const Duration timeout_;
  ImportConsole& console_;
  Duration outage_timeout_{};
  std::optional<Instant> failing_since_;
  int logins_without_success_ = 0;
  uint64_t cluster_id_ = 0;
};

// Reads all keys with a prefix at one revision, in the order of the keys and a page at a time. With revision zero, each
// page is read at the newest one.
class RevisionReader {
 public:
  RevisionReader(ImportConnection& link, int64_t revision, std::string_view prefix = {});
  // Returns nullopt after the last key.
  [[nodiscard]] Outcome<std::optional<mvccpb::KeyValue>> next();
  // The total number of keys, which is zero until next() has been called.
  [[nodiscard]] int64_t total() const { return total_; }

 private:
  [[nodiscard]] Outcome<> read_page();

  ImportConnection& link_;
  etcdserverpb::RangeRequest request_;
  etcdserverpb::RangeResponse page_;
  int position_ = 0;
  int64_t total_ = 0;
};

// In etcd's API, a single zero byte is the lowest key. As a range end, it means no upper bound.
inline constexpr std::string_view kZeroByte("\0", 1);

// Reads the password for the flags FLAG-user and FLAG-password-file, which log in to the cluster that FLAG names.
// Returns null if there is no user.
[[nodiscard]] Outcome<std::shared_ptr<const net::Credentials>> load_login(std::string_view flag,
                                                                          const std::string& user,
                                                                          const std::string& password_file,
                                                                          std::string_view cluster);

}  // namespace conclave::cli
