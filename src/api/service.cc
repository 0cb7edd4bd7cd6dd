#include "api/service.h"

#include <utility>

#include "api/common/methods.h"
#include "api/common/status.h"
#include "api/json/batch.h"
#include "api/json/json.h"

namespace conclave::api {
namespace {

class RefusedCall final : public Call {
 public:
  RefusedCall(Context& context, net::ServerCall& wire, const Method& method, net::GrpcStatus refusal)
      : Call(context, wire, method), refusal_(std::move(refusal)) {}
  void on_admitted(ByteView) override { on_client_half_closed(); }
  void on_client_half_closed() override {
    if (is_open()) finish(refusal_);
  }
  void on_refused(node::RequestId, keyspace::ErrorId) override {}

 private:
  const net::GrpcStatus refusal_;
};

}  // namespace

Service::Service(ServiceOptions options, node::Replica& replica, env::Clock& clock)
    : context_(std::move(options), replica, clock),
      claims_(context_),
      sessions_(context_),
      group_feeds_(context_),
      member_publisher_(context_),
      alarm_keeper_(context_),
      http_(context_, sessions_, timeline_) {
  context_.accounts().set_waiter_count([this](const std::string& prefix) {
    return claims_.waiting_below(prefix) + sessions_.coordinator().waiters_below(prefix);
  });
}

std::unique_ptr<net::CallHandler> Service::open(net::ServerCall& call) {
  const Method* const method = method_of(call.path());
  if (method == nullptr) return nullptr;
  if (context_.is_learner() && !method->has(kOnLearners)) {
    return std::make_unique<RefusedCall>(context_, call, *method,
                                         net::as_etcd_error(call, status_of(keyspace::ErrorId::kLearnerUnsupported)));
  }
  if (!allows_changes(context_.options().page_access, is_access_control_enabled()) && !call.header("origin").empty() &&
      !method->has(kReadOnly)) {
    return std::make_unique<RefusedCall>(
        context_, call, *method,
        status_of(native_error(keyspace::GrpcCode::kPermissionDenied, reason::kReadOnly,
                               "web pages may change nothing on this server: use the command line, or start the server "
                               "with --console full")));
  }
  return method->handler({context_, claims_, sessions_, group_feeds_, chart_samples_, *this, timeline_}, call, *method);
}

std::unique_ptr<net::HttpHandler> Service::open_http(const net::HttpRequest& request, net::HttpResponder& answer) {
  if (request.target == kBatchRoute) return make_batch(context_, *this, request, answer);
  const Method* const method = json_method_of(request.target);
  if (method == nullptr || refuse_unless_post(request, answer)) return nullptr;
  return make_json_call(context_, *this, std::make_shared<const HeaderFields>(request.fields), request.body, answer,
                        *method);
}

void Service::on_http(const net::HttpRequest& request, std::function<void(net::HttpResponse)> answer) {
  http_.serve(request, std::move(answer));
}

size_t Service::upload_room() {
  const node::Replica& replica = context_.replica();
  const size_t wanted = replica.write_window_bytes(context_.now()) + kUploadsAheadBytes;
  return wanted - std::min(wanted, replica.bulk_write_bytes_waiting());
}

void Service::set_response_room(size_t bytes) {
  context_.gate().set_response_room(bytes);
  keyspace::Keyspace& keyspace = context_.keyspace();
  if (keyspace.is_busy()) return;
  const raft::Options& own = context_.replica().raft().options();
  keyspace.set_response_options(
      {.origin = own.self,
       .boot = own.boot,
       .bytes_max = std::min(bytes, keyspace::kResponseBytesMax),
       .bytes_max_of = [this](uint64_t request) { return context_.requests().reply_bytes_max(request); }});
}

void Service::on_write_applied(node::RequestId request_id, const keyspace::Reply& reply) {
  context_.requests().on_write_applied(request_id, reply);
}

void Service::on_write_refused(node::RequestId request_id, node::RequestRefusal refusal) {
  ++context_.metrics().writes_failed;
  context_.requests().on_write_failed(request_id);
  refuse(request_id, error_of(refusal));
}

void Service::on_write_unknown(node::RequestId request_id) {
  ++context_.metrics().writes_failed;
  context_.requests().on_write_failed(request_id);
  // etcd also reports an unknown outcome as a timeout. The write may still take effect.
  refuse(request_id, keyspace::ErrorId::kTimeout);
}

void Service::on_read_ready(node::RequestId request_id) {
  if (Waiter* waiter = context_.requests().take_waiter(request_id)) waiter->on_ready(request_id);
}

void Service::on_read_refused(node::RequestId request_id, node::RequestRefusal refusal) {
  refuse(request_id, error_of(refusal));
}

void Service::on_keep_alive_done(node::RequestId request_id, std::span<const int64_t> ttl_ms) {
  if (Waiter* waiter = context_.requests().take_waiter(request_id)) waiter->on_keep_alive_done(request_id, ttl_ms);
}

void Service::on_keep_alive_refused(node::RequestId request_id, node::RequestRefusal refusal) {
  refuse(request_id, error_of(refusal));
}

void Service::on_change_done(node::RequestId request_id) {
  if (Waiter* waiter = context_.requests().take_waiter(request_id)) waiter->on_change_done(request_id);
}

void Service::on_change_refused(node::RequestId request_id, node::ChangeRefusal refusal) {
  refuse(request_id, error_of(refusal));
}

void Service::on_change_unknown(node::RequestId request_id) {
  refuse(request_id, keyspace::ErrorId::kTimeout);
}

void Service::refuse(node::RequestId request_id, keyspace::ErrorId error) {
  if (Waiter* waiter = context_.requests().take_waiter(request_id)) waiter->on_refused(request_id, error);
}

void Service::on_applied(const keyspace::Effects& effects) {
  if (context_.update_access_rules(effects)) sessions_.on_access_changed();
  bool alarms_changed = false;
  for (const keyspace::RecordChange& record : effects.records) {
    if (record.key.starts_with(kMemberRecordPrefix)) ++member_records_version_;
    alarms_changed = alarms_changed || Alarms::is_record(record.key);
  }
  if (alarms_changed) context_.alarms().refresh(context_.keyspace());
  claim_history_.on_applied();
  timeline_.on_applied();
  claims_.on_applied();
  sessions_.on_entry_applied();
}

void Service::before_state_replaced() {
  ++member_records_version_;
  context_.before_state_replaced();
  claim_history_.before_state_replaced();
  timeline_.before_state_replaced();
  claims_.before_state_replaced();
}

void Service::on_state_loaded() {
  context_.on_state_loaded();
  timeline_.on_state_loaded();
  sessions_.on_state_loaded();
}

void Service::on_role_changed(const raft::Status& status) {
  timeline_.on_role_changed(status);
  context_.role().update(context_.now(), status);
}

void Service::turn_end(Instant now) {
  claim_history_.turn_end(now);
  timeline_.turn_end(now);
  sessions_.turn_end(now);
  // The other servers need the alarm at once, because a task that fails while the quota is full is not charged.
  if (alarms().is_full() && !alarms().is_active(AlarmKind::kNoSpace)) context_.timers().set(alarm_keeper_, now);
  context_.turn_end(now);
  group_feeds_.turn_end();
  chart_samples_.turn_end(now);
}

}  // namespace conclave::api
