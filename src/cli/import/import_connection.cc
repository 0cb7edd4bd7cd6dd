#include "cli/import/import_connection.h"

#include <poll.h>
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <numeric>
#include <utility>

#include <fmt/format.h>

#include "base/reasons.h"
#include "cli/calls/prefix.h"
#include "cli/framework/password.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

constexpr Duration kRetryPause = 250ms;
// Pages start small and grow towards this size, so that large values do not burden a source that is in production.
constexpr size_t kPageBytes = size_t{4} << 20;
constexpr int64_t kFirstPageKeys = 8;
constexpr int64_t kPageKeysMax = 2000;

bool is_outage(const net::GrpcStatus& status) {
  return status.code == net::grpc_code::kUnavailable || status.code == net::grpc_code::kDeadlineExceeded ||
         status.code == net::grpc_code::kCancelled || reason::reported_as(status.reason) == reason::kOverloaded ||
         status.reason == reason::kContextEnded;
}

}  // namespace

Outcome<std::shared_ptr<const net::Credentials>> load_login(std::string_view flag, const std::string& user,
                                                            const std::string& password_file,
                                                            std::string_view cluster) {
  if (user.contains(':')) {
    return failed(kUsage, fmt::format("{}-user takes only a name, because `ps` shows command lines", flag),
                  fmt::format("The password is read from {}-password-file or the terminal.", flag));
  }
  if (user.empty() && !password_file.empty())
    return failed(kUsage, fmt::format("{0}-password-file needs {0}-user", flag));
  if (user.empty()) return nullptr;
  if (password_file.empty() && !has_terminal()) {
    return failed(kUsage, fmt::format("{}'s user '{}' needs a password: give {}-password-file", cluster, user, flag));
  }
  auto password = password_file.empty()
                      ? prompt_for_password(fmt::format("Password for {} in {}: ", escape_controls(user), cluster))
                      : read_password_file(password_file);
  if (!password) return std::unexpected(usage_failure(password.error()));
  return std::make_shared<const net::Credentials>(net::Credentials{user, std::move(*password)});
}

Outcome<> ImportConsole::pause(Duration duration) {
  const Instant end = now() + duration;
  do {
    const int signal = waiter_.wait(end).signal;
    if (is_termination_signal(signal)) {
      return failed(static_cast<ExitCode>(128 + signal),
                    job_ == Job::kImport ? "the import was interrupted" : "the move was interrupted");
    }
    if (signal == SIGUSR1) is_switch_requested_ = true;
  } while (now() < end);
  if (job_ == Job::kImport) read_terminal();
  return {};
}

void ImportConsole::read_terminal() {
  // Read only in the foreground. A background job that reads its terminal is stopped by SIGTTIN, and the copied leases
  // would then expire.
  pollfd input{.fd = STDIN_FILENO, .events = POLLIN};
  if (::tcgetpgrp(STDIN_FILENO) != ::getpgrp() || ::poll(&input, 1, 0) <= 0) return;
  std::array<char, 256> line{};
  const ssize_t size = ::read(STDIN_FILENO, line.data(), line.size());
  if (size <= 0) return;
  if (std::string_view(line.data(), static_cast<size_t>(size)) == "switch\n") {
    is_switch_requested_ = true;
  } else {
    print_progress("type `switch` to finish, or Ctrl-C to give up");
  }
}

void ImportConsole::show_progress(const std::string& text, Duration interval) {
  if (text == last_text_ || now() - last_shown_ < interval) return;
  print_progress(text);
  last_text_ = text;
  last_shown_ = now();
}

ImportConnection::ImportConnection(Side side, std::vector<Endpoint> endpoints,
                                   std::shared_ptr<const net::Credentials> login, Duration timeout,
                                   ImportConsole& console)
    : side_(side), endpoints_(std::move(endpoints)), login_(std::move(login)), timeout_(timeout), console_(console) {}

Outcome<> ImportConnection::log_in() {
  if (!login_) return {};
  const auto use_token = [this](const std::string& token) {
    endpoints_.run_on_loop([&] { endpoints_.calls().servers().set_metadata("token", token); });
  };
  use_token("");  // etcd refuses even a login that comes with an expired token.
  etcdserverpb::AuthenticateRequest request;
  request.set_name(login_->user);
  request.set_password(login_->password);
  while (true) {
    const Answer answer = endpoints_.call(rpc::etcd::auth::kAuthenticate.path, request.SerializeAsString(),
                                          RetryPolicy::kIdempotent, timeout_);
    if (answer.status.reason == reason::kAuthNotEnabled) return {};
    if (etcdserverpb::AuthenticateResponse response; answer.status.ok() && response.ParseFromString(answer.message)) {
      use_token(response.token());
      return {};
    }
    RETURN_IF_ERROR(pause_before_retry(answer));
  }
}

Outcome<std::vector<Answer>> ImportConnection::call_all(std::string_view path, const std::vector<std::string>& requests,
                                                        uint32_t acceptable) {
  std::vector<Answer> answers(requests.size());
  std::vector<size_t> open(requests.size());
  std::iota(open.begin(), open.end(), 0);
  while (!open.empty()) {
    RETURN_IF_ERROR(console_.pause({}));
    std::vector<std::string> attempt;
    attempt.reserve(open.size());
    for (const size_t i : open) attempt.push_back(requests[i]);
    std::vector<Answer> got = endpoints_.call_many(path, attempt, timeout_);
    for (size_t i = 0; i < open.size(); ++i) answers[open[i]] = std::move(got[i]);
    const size_t done =
        std::erase_if(open, [&](size_t i) { return answers[i].status.ok() || answers[i].status.code == acceptable; });
    if (done > 0) record_success();
    if (!open.empty()) RETURN_IF_ERROR(recover_from(answers[open.front()]));
  }
  return answers;
}

void ImportConnection::record_success() {
  if (failing_since_) print_progress(fmt::format("{} is reachable again", name()));
  failing_since_.reset();
  logins_without_success_ = 0;
}

Outcome<> ImportConnection::recover_from(const Answer& answer) {
  if (login_ && client::is_unauthenticated(answer.status) && ++logins_without_success_ <= 3) return log_in();
  return pause_before_retry(answer);
}

Outcome<> ImportConnection::pause_before_retry(const Answer& answer) {
  const Instant now = console_.now();
  if (!is_outage(answer.status) || now - failing_since_.value_or(now) >= outage_timeout_) {
    return std::unexpected(failure_for(answer));
  }
  if (!failing_since_) {
    failing_since_ = now;
    print_progress(failure_for(answer).message + "; trying again");
  }
  return console_.pause(kRetryPause);
}

Failure ImportConnection::failure_for(const Answer& answer) const {
  Failure failure = endpoints_.failure_from_status(answer);
  failure.message = fmt::format("{} at {}: {}", name(), endpoints_.at(answer.endpoint).text(), answer.status.message);
  if (failure.reason == reason::kRevisionCompacted || failure.reason == reason::kLeaseNotFound) {
    return {kLost, failure.message, "", failure.reason};
  }
  if (failure.reason == reason::kDatabaseFull) {
    failure.hint = "The keys do not fit into its quota. `conclave setting quota SIZE` raises it.";
  } else if (side_.access_hint != nullptr) {
    failure.hint = failure.code == kPermission    ? side_.access_hint
                   : failure.code == kUnavailable ? side_.address_hint
                                                  : "";
  }
  return failure;
}

Outcome<int64_t> ImportConnection::revision() {
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(kZeroByte));
  request.set_count_only(true);
  ASSIGN_OR_RETURN(const auto response, call(rpc::etcd::kv::kRange, request));
  if (cluster_id_ != 0 && cluster_id_ != response.header().cluster_id()) {
    return failed(kNegativeResult, fmt::format("{} is no longer the same cluster", name()));
  }
  cluster_id_ = response.header().cluster_id();
  return response.header().revision();
}

Outcome<std::set<int64_t>> ImportConnection::leases() {
  ASSIGN_OR_RETURN(const auto response, call(rpc::etcd::lease::kLeaseLeases));
  std::set<int64_t> ids;
  for (const etcdserverpb::LeaseStatus& lease : response.leases()) ids.insert(lease.id());
  return ids;
}

RevisionReader::RevisionReader(ImportConnection& link, int64_t revision, std::string_view prefix) : link_(link) {
  request_.set_key(std::string(prefix.empty() ? kZeroByte : prefix));
  request_.set_range_end(end_of_prefix(prefix));
  request_.set_revision(revision);
  request_.set_limit(kFirstPageKeys);
  page_.set_more(true);
}

Outcome<std::optional<mvccpb::KeyValue>> RevisionReader::next() {
  if (position_ == page_.kvs_size() && page_.more()) RETURN_IF_ERROR(read_page());
  if (position_ == page_.kvs_size()) return std::nullopt;
  return std::move(*page_.mutable_kvs(position_++));
}

Outcome<> RevisionReader::read_page() {
  while (true) {
    RETURN_IF_ERROR(link_.console().pause({}));
    const Answer answer = link_.endpoints().call(rpc::etcd::kv::kRange.path, request_.SerializeAsString(),
                                                 RetryPolicy::kIdempotent, link_.timeout());
    if (answer.status.ok()) {
      if (!page_.ParseFromString(answer.message)) {
        return std::unexpected(link_.endpoints().unparsable_response_failure(answer.endpoint));
      }
      link_.record_success();
      position_ = 0;
      total_ = std::max(total_, page_.count());
      if (page_.kvs_size() > 0) request_.set_key(page_.kvs(page_.kvs_size() - 1).key() + '\0');
      const bool is_large = answer.message.size() > kPageBytes;
      request_.set_limit(std::clamp<int64_t>(is_large ? request_.limit() / 2 : request_.limit() * 2, 1, kPageKeysMax));
      return {};
    }
    const bool may_be_too_large = answer.status.code == net::grpc_code::kResourceExhausted ||
                                  answer.status.code == net::grpc_code::kDeadlineExceeded;
    if (may_be_too_large && request_.limit() > 1) {
      request_.set_limit(std::max<int64_t>(request_.limit() / 16, 1));
    } else {
      RETURN_IF_ERROR(link_.recover_from(answer));
    }
  }
}

}  // namespace conclave::cli
