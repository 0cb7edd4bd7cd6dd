#include "api/cluster/server_calls.h"

#include "api/call/call.h"

namespace conclave::api {
namespace {

class ClusterStatusCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 private:
  void on_request(ByteView) override {
    context().options().status([call = std::weak_ptr(open_call_)](const v1::StatusResponse& status) {
      if (const auto open = call.lock()) (*open)->answer_with_usage(status);
    });
  }
  void answer_with_usage(v1::StatusResponse status) {
    const keyspace::Keyspace& keyspace = context().keyspace();
    v1::Usage& usage = *status.mutable_usage();
    usage.set_memory_bytes(live_bytes(keyspace));
    usage.set_quota_bytes(context().alarms().quota_bytes());
    usage.set_sessions(keyspace.tables().sessions().size());
    usage.set_revision(keyspace.revision().value());
    const RoleTracker& role = context().role();
    if (role.has_leader()) status.set_leader_for_ms(to_milliseconds(context().now() - role.leader_since()));
    if (!check_caller().may_monitor()) hide_certificates_of_others(status);
    answer(status.SerializeAsString());
  }
  // A team must not learn the names of other teams' users.
  void hide_certificates_of_others(v1::StatusResponse& status) {
    const access::Rights* const caller = check_caller().rights();
    std::vector<std::string> own;
    for (v1::ServerStatus& server : *status.mutable_servers()) {
      for (const v1::ClientCertificate& each : server.condition().client_certificates()) {
        const access::Rights* const user = rules().rights(each.name());
        if (user == nullptr || caller == nullptr) continue;
        if (user == caller || (user->namespace_id.is_set() && user->namespace_id == caller->namespace_id))
          own.push_back('\'' + each.name() + '\'');
      }
      if (server.has_condition()) server.mutable_condition()->clear_client_certificates();
    }
    const auto is_foreign = [&own](const v1::Finding& finding) {
      return finding.name() == "client_certificate_ends" &&
             std::ranges::none_of(own, [&](const std::string& name) { return finding.text().contains(name); });
    };
    auto& findings = *status.mutable_findings();
    findings.erase(std::remove_if(findings.begin(), findings.end(), is_foreign), findings.end());
  }
  void on_closed() override {
    open_call_.reset();
    UnaryCall::on_closed();
  }

  std::shared_ptr<ClusterStatusCall*> open_call_ = std::make_shared<ClusterStatusCall*>(this);
};

class LogCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 private:
  void on_request(ByteView message) override {
    v1::LogRequest request;
    if (!parse(message, request)) return;
    v1::LogResponse response = context().options().recent_log(request.after());
    response.set_server(context().options().name);
    answer(response.SerializeAsString());
  }
};

}  // namespace

constinit const Handler kClusterStatusHandler = [](const ServiceParts& parts, net::ServerCall& wire,
                                                   const Method& method) -> std::unique_ptr<net::CallHandler> {
  return parts.context.options().status ? std::make_unique<ClusterStatusCall>(parts.context, wire, method) : nullptr;
};
constinit const Handler kClusterLogHandler = [](const ServiceParts& parts, net::ServerCall& wire,
                                                const Method& method) -> std::unique_ptr<net::CallHandler> {
  return parts.context.options().recent_log ? std::make_unique<LogCall>(parts.context, wire, method) : nullptr;
};

}  // namespace conclave::api
