// Implements `conclave setting ls` and `conclave setting NAME VALUE`, which show and change the replicated cluster
// settings.
#include <memory>
#include <string>

#include <fmt/format.h>

#include "cli/calls/endpoints.h"
#include "cli/framework/commands.h"
#include "cli/framework/exit_code.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "conclave/v1/cluster.pb.h"
#include "text/durations.h"
#include "text/sizes.h"

namespace conclave::cli {
namespace {

struct Arguments {
  ConnectionFlags common;
  std::string value;  // the new value
  uint64_t bytes = 0;
  Duration duration{};
  bool json = false;
};

void print(const v1::SettingsResponse& answer, bool json) {
  const v1::Settings& settings = answer.settings();
  const bool on = settings.clock_lease_reads();
  const uint32_t election_timeout_ms = settings.election_timeout_ms();
  if (json) {
    print_json(Json::object({{"clock_lease_reads", on},
                             {"quota_bytes", json_number(settings.quota_bytes())},
                             {"feature_level", json_number(answer.feature_level())},
                             {"hold_feature_level", settings.hold_feature_level()},
                             {"election_timeout_ms", election_timeout_ms},
                             {"replace_after_ms", json_number(settings.replace_after_ms())}}));
    return;
  }
  Table table({"SETTING", "VALUE", "MEANING"});
  table.add({"clock-lease-reads", on ? "on" : "off",
             on ? "reads rely on the leader's clock lease" : "each read is confirmed by a round of heartbeats"});
  table.add({"quota", settings.quota_bytes() == 0 ? "off" : format_size_flag(settings.quota_bytes()),
             "the limit on live keys and values; puts beyond it are refused"});
  table.add(
      {"election-timeout", fmt::format("{}ms", election_timeout_ms), "a leader that is silent this long is replaced"});
  if (settings.has_replace_after_ms()) {
    const std::chrono::milliseconds time(settings.replace_after_ms());
    table.add(
        {"replace-after", time.count() == 0 ? "none" : format_duration_flag(time),
         time.count() == 0 ? "no spare replaces a voter" : "a voter that is down this long is replaced by a spare"});
  }
  table.add({"feature-level",
             fmt::format("{}{}", answer.feature_level(), settings.hold_feature_level() ? ", held" : ""),
             settings.hold_feature_level() ? "a rollback to the previous build is possible"
                                           : "rises once every server supports the next level"});
  fmt::print("{}", table.text());
}

template <class Request>
Outcome<> call_and_print(const Arguments& arguments, rpc::Method<Request, v1::SettingsResponse> method,
                         const Request& request, RetryPolicy retry_policy) {
  ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments.common));
  ASSIGN_OR_RETURN(const auto answer, endpoints.ask(method, request, retry_policy, arguments.common.timeout));
  print(answer, arguments.json);
  return {};
}

Outcome<> set_quota(const Arguments& arguments) {
  v1::ChangeSettingsRequest request;
  request.mutable_settings()->set_quota_bytes(arguments.bytes);
  ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments.common));
  ASSIGN_OR_RETURN(const auto answer, endpoints.ask(rpc::cluster::kChangeSettings, request,
                                                    RetryPolicy::kIdempotentWrite, arguments.common.timeout));
  print(answer, arguments.json);
  const uint64_t stored =
      endpoints.view(arguments.common.timeout).value_or(v1::StatusResponse()).usage().memory_bytes();
  if (arguments.bytes != 0 && stored > arguments.bytes)
    print_progress(
        fmt::format("warning: the cluster stores {}, so new data is refused from now on", describe_size(stored)));
  return {};
}

void add_common_flags(const Command& verb, const std::shared_ptr<Arguments>& arguments) {
  add_connection_flags(verb, arguments->common);
  add_output_flag(verb, arguments->json);
}

}  // namespace

void add_setting(const Command& top) {
  const auto arguments = std::make_shared<Arguments>();
  const Command setting = top.add_subcommand("setting", "show and change the cluster-wide settings");
  setting.require_subcommand();
  constexpr const char* kListText = "show the cluster-wide settings";
  for (const Command& list : {setting.add_subcommand("ls", kListText), top.add_subcommand("settings", kListText)}) {
    add_common_flags(list, arguments);
    list.on_run([arguments] {
      return call_and_print(*arguments, rpc::cluster::kGetSettings, v1::GetSettingsRequest(), RetryPolicy::kIdempotent);
    });
  }
  const Command verb = setting.add_subcommand(
      "clock-lease-reads",
      "serve reads without contacting the other servers; requires clock rates that are accurate to 1%");
  add_common_flags(verb, arguments);
  verb.add_choice("VALUE", arguments->value, {"on", "off"}, "on or off");
  verb.require("VALUE");
  verb.on_run([arguments] {
    v1::ChangeSettingsRequest request;
    request.mutable_settings()->set_clock_lease_reads(arguments->value == "on");
    return call_and_print(*arguments, rpc::cluster::kChangeSettings, request, RetryPolicy::kIdempotentWrite);
  });
  const Command quota = setting.add_subcommand("quota", "the memory limit for live keys and values on each server");
  add_common_flags(quota, arguments);
  add_size_flag(quota, "SIZE", arguments->bytes, {.max = UINT64_MAX}, "such as 4GiB, or none");
  quota.allow_none("SIZE");
  quota.require("SIZE");
  quota.on_run([arguments] { return set_quota(*arguments); });
  const Command timeout =
      setting.add_subcommand("election-timeout", "how long to wait for a silent leader before electing another");
  add_common_flags(timeout, arguments);
  add_duration_flag(timeout, "DURATION", arguments->duration, "from 100ms to 10s; doctor recommends a value");
  timeout.require("DURATION");
  timeout.on_run([arguments]() -> Outcome<> {
    if (arguments->duration < std::chrono::milliseconds(100) || arguments->duration > std::chrono::seconds(10))
      return failed(kUsage, "the election timeout must be from 100ms to 10s");
    v1::ChangeSettingsRequest request;
    request.mutable_settings()->set_election_timeout_ms(static_cast<uint32_t>(to_milliseconds(arguments->duration)));
    return call_and_print(*arguments, rpc::cluster::kChangeSettings, request, RetryPolicy::kIdempotentWrite);
  });
  const Command replace =
      setting.add_subcommand("replace-after", "how long a voter may be down before a spare replaces it");
  add_common_flags(replace, arguments);
  add_time_limit_flag(replace, "DURATION", arguments->duration, Duration::zero(), "at least 5s, or none");
  replace.require("DURATION");
  replace.on_run([arguments]() -> Outcome<> {
    if (arguments->duration > Duration::zero() && arguments->duration < std::chrono::seconds(5))
      return failed(kUsage, "replace-after must be at least 5s, or none");
    ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments->common));
    v1::ChangeSettingsRequest request;
    request.mutable_settings()->set_replace_after_ms(to_milliseconds(arguments->duration));
    return call_and_print(*arguments, rpc::cluster::kChangeSettings, request, RetryPolicy::kIdempotentWrite);
  });
  const Command level = setting.add_subcommand(
      "feature-level", "hold the level before an upgrade to allow a rollback; raise lets it rise again");
  add_common_flags(level, arguments);
  level.add_choice("VALUE", arguments->value, {"hold", "raise"}, "hold or raise");
  level.require("VALUE");
  level.on_run([arguments] {
    v1::ChangeSettingsRequest request;
    request.mutable_settings()->set_hold_feature_level(arguments->value == "hold");
    return call_and_print(*arguments, rpc::cluster::kChangeSettings, request, RetryPolicy::kIdempotentWrite);
  });
}

}  // namespace conclave::cli
