#include "cli/calls/with_client.h"

#include "base/reasons.h"
#include "env/posix/clock.h"

namespace conclave::cli {

Instant boot_clock_now() {
  static env::PosixClock clock;
  return clock.now();
}

Failure client_failure(const client::Error& error) {
  if (client::is_access_refusal(error.reason)) return access_failure(error.reason, error.message);
  Failure failure{kUnavailable, error.message, ""};
  if (error.reason == client::reason::kClustersDiffer) return failure;
  if (error.kind == client::ErrorKind::kRejected)
    failure.code = reason::is_bad_input(error.reason) ? kUsage : kNegativeResult;
  if (error.kind == client::ErrorKind::kOutcomeUnknown) failure.code = kOutcomeUnknown;
  if (error.reason == client::reason::kNoPool)
    failure.hint = "`conclave pool create` creates one, `conclave pool status` lists them";
  if (error.reason == client::reason::kNoQueue)
    failure.hint = "`conclave queue create` creates one, `conclave queue status` lists them";
  return failure;
}

client::ClientOptions client_options(const ConnectionFlags& common, Duration request_timeout) {
  const net::TlsFiles tls = tls_files(common);
  const net::Credentials login = common.credentials ? *common.credentials : net::Credentials();
  const bool is_trimmed = !login.untrimmed_password.empty();
  const std::string& password = is_trimmed ? login.untrimmed_password : login.password;
  return {.endpoints = endpoint_list(common),
          .ca = tls.ca,
          .certificate = tls.certificate,
          .key = tls.key,
          .request_timeout = milliseconds_of(request_timeout),
          .user = login.user,
          .password = login.password_file.empty() ? password : "",
          .trim_password = is_trimmed,
          .password_file = login.password_file};
}

Outcome<client::Client> open_client(const ConnectionFlags& common, Duration request_timeout) {
  RETURN_IF_ERROR(outcome_of(load_endpoints(common), usage_failure));
  auto client = client::Client::open(client_options(common, request_timeout));
  if (!client) return failed(kUsage, client.error().message);
  return std::move(*client);
}

std::string strip_trailing_slashes(std::string_view typed) {
  while (typed.size() > 1 && typed.ends_with('/')) typed.remove_suffix(1);
  return std::string(typed);
}

}  // namespace conclave::cli
