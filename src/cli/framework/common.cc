#include "cli/framework/common.h"

#include <algorithm>

#include "cli/framework/password.h"
#include "client/transport/password_file.h"
#include "text/durations.h"
#include "text/quantities.h"
#include "text/quoting.h"

namespace conclave::cli {

namespace {

template <class Value>
Value value_of_flag(const std::string& name, const Result<Value>& parsed) {
  if (!parsed) throw UsageError(name, parsed.error().message);
  return *parsed;
}

constexpr std::string_view kPasswordSourcesHint =
    "a password is read from the terminal, --password-file or CONCLAVE_PASSWORD, because `ps` shows command lines";

std::string flag_or_variable(const std::string& typed, const char* variable) {
  return typed.empty() ? net::variable_value(variable) : typed;
}

Result<std::string> password_of(const std::string& user, const std::string& file) {
  if (!file.empty()) return read_password_file(file);
  if (!take_password_variable().empty()) return take_password_variable();
  if (has_terminal()) return prompt_for_password(fmt::format("Password for {}: ", escape_controls(user)));
  return fail(ErrorCode::kIo, "user '{}' needs a password: give --password-file or set CONCLAVE_PASSWORD", user);
}

Result<std::shared_ptr<const net::Credentials>> load_credentials(const ConnectionFlags& common) {
  std::string user = user_of(common);
  if (user.contains(':')) return fail(ErrorCode::kIo, "CONCLAVE_USER takes only a name: {}", kPasswordSourcesHint);
  if (user.empty() && !common.password_file.empty())
    return fail(ErrorCode::kIo, "--password-file is for logging in, and needs --user or CONCLAVE_USER");
  const std::string file = password_file_of(common);
  if (user.empty()) {
    if (!file.empty() || !take_password_variable().empty()) client::warn_of_password_without_user();
    return nullptr;
  }
  ASSIGN_OR_RETURN(std::string password, password_of(user, file));
  // Only the variable can have a line end left.
  return std::make_shared<const net::Credentials>(
      net::trim_password({.user = std::move(user),
                          .password = std::move(password),
                          .password_file = file == "-" ? "" : client::path_to_follow(file)}));
}

}  // namespace

void add_duration_flag(const Command& verb, const std::string& name, Duration& target, const std::string& text) {
  verb.add_parsed(name, "DURATION", text,
                  [name, &target](const std::string& value) { target = value_of_flag(name, parse_duration(value)); });
}

void add_time_limit_flag(const Command& verb, const std::string& name, Duration& target, Duration no_limit,
                         const std::string& text) {
  verb.add_parsed(name, "DURATION", text, [name, &target, no_limit](const std::string& value) {
    target = means_no_limit(value) ? no_limit : value_of_flag(name, parse_duration(value));
  });
}

void add_size_flag(const Command& verb, const std::string& name, uint64_t& target, const SizeRules& rules,
                   const std::string& text) {
  verb.add_parsed(name, "SIZE", text, [name, &target, rules](const std::string& value) {
    target = value_of_flag(name, parse_size(value, rules)) / rules.unit;
  });
}

// CLI11's environment support is not used here. It would apply to every subcommand, and because subcommands parse into
// the same fields, an environment variable would override the flag.
void add_connection_flags(const Command& verb, ConnectionFlags& common) {
  verb.add_parsed("--endpoints", "LIST",
                  "servers to ask, HOST:PORT,https://HOST:PORT (default CONCLAVE_ENDPOINTS, or 127.0.0.1:2379)",
                  [&common](const std::string& value) {
                    const auto parsed = parse_endpoints(value);
                    if (!parsed) throw UsageError("--endpoints", parsed.error().message);
                    common.endpoints = value;
                  });
  add_duration_flag(verb, "--timeout", common.timeout, "how long one request may take (default 5s)");
  verb.add_string("--cacert", "FILE", common.tls.ca,
                  "TLS: the CA of the servers (default CONCLAVE_CACERT, or the system's)");
  verb.add_string("--cert", "FILE", common.tls.certificate, "TLS: the client certificate (default CONCLAVE_CERT)");
  verb.add_string("--key", "FILE", common.tls.key, "TLS: the client key (default CONCLAVE_KEY)");
  verb.add_parsed("--user", "NAME", "the user to log in as (default CONCLAVE_USER)",
                  [&common](const std::string& value) {
                    if (value.contains(':'))
                      throw UsageError("--user takes only a name", std::string(kPasswordSourcesHint));
                    common.user = value;
                  });
  verb.add_string("--password-file", "FILE", common.password_file,
                  "the password of --user; - is the standard input (default CONCLAVE_PASSWORD, "
                  "CONCLAVE_PASSWORD_FILE, or the terminal)");
  // Declare a hidden --password, which etcdctl has, only to reject it. The error for an unknown flag would print the
  // password.
  verb.add_parsed("--password", "TEXT", "",
                  [](const std::string&) { throw UsageError("--password", std::string(kPasswordSourcesHint)); });
  verb.hide("--password");
}

std::string user_of(const ConnectionFlags& common) {
  return flag_or_variable(common.user, "CONCLAVE_USER");
}

std::string password_file_of(const ConnectionFlags& common) {
  if (!take_password_variable().empty()) return common.password_file;
  return flag_or_variable(common.password_file, "CONCLAVE_PASSWORD_FILE");
}

net::TlsFiles tls_files(const ConnectionFlags& common) {
  return {.certificate = flag_or_variable(common.tls.certificate, "CONCLAVE_CERT"),
          .key = flag_or_variable(common.tls.key, "CONCLAVE_KEY"),
          .ca = flag_or_variable(common.tls.ca, "CONCLAVE_CACERT")};
}

std::string endpoint_list(const ConnectionFlags& common) {
  return common.endpoints.empty() ? net::default_endpoints() : common.endpoints;
}

Result<std::vector<Endpoint>> load_endpoints(const ConnectionFlags& common) {
  const std::string list = endpoint_list(common);
  auto endpoints = load_endpoints(list, tls_files(common));
  if (!endpoints && common.endpoints.empty() && !parse_endpoints(list)) {
    return fail(endpoints.error().code, "CONCLAVE_ENDPOINTS: {}", endpoints.error().message);
  }
  if (endpoints) RETURN_IF_ERROR(net::pin_cluster(*endpoints, ""));
  RETURN_IF_ERROR(net::default_learn_addresses());
  // The local socket needs no password, so that it works when the password is lost.
  const auto is_local = [](const Endpoint& endpoint) { return endpoint.host.starts_with("unix:"); };
  if (!endpoints || std::ranges::all_of(*endpoints, is_local)) return endpoints;
  if (!common.credentials) {
    ASSIGN_OR_RETURN(common.credentials, load_credentials(common));
  }
  for (Endpoint& endpoint : *endpoints) endpoint.credentials = common.credentials;
  return endpoints;
}

void add_output_flag(const Command& verb, bool& json) {
  verb.add_parsed("-o,--output", "TEXT", "table or json",
                  [&json](const std::string& output) { json = output == "json"; });
  verb.allow_only("--output", {"table", "json"});
}

}  // namespace conclave::cli
