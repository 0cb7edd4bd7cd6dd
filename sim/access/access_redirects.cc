#include "sim/access/access_redirects.h"

#include <string_view>
#include <utility>

#include "base/assert.h"
#include "conclave/v1/session.pb.h"
#include "coordination/queue/on_dead.h"
#include "sim/access/access_requests.h"

namespace conclave::sim {
namespace {

constexpr const char* kDyingSessionSecret = "the secret of root's sessions";
constexpr uint64_t kDeathsPerQueue = 8;
constexpr uint64_t kOperationsPerDeath = 3;
// Far below the cluster's limit, however long the run is.
constexpr size_t kRedirectsMax = 500;

RequiredPermissions needs_of_setter(const std::string& queue, const std::string& target) {
  return {.reads = {span_of_folder(queue)}, .writes = {span_of_folder(target)}};
}

// The other clients delete ranges that include these queues, which a closed queue would refuse.
v1::CreateQueue open_queue_named(const std::string& name) {
  v1::CreateQueue create;
  create.set_name(name);
  create.mutable_settings()->set_open(true);
  return create;
}

template <class Request>
Request operation_of(int64_t session, uint64_t sequence) {
  Request request;
  request.mutable_identity()->set_session(session);
  request.mutable_identity()->set_secret(kDyingSessionSecret);
  request.mutable_identity()->set_incarnation(1);
  request.mutable_identity()->set_sequence(sequence);
  return request;
}

}  // namespace

AccessRedirects::AccessRedirects(AccessCalls& calls, NodeCluster& cluster)
    : calls_(calls), cluster_(cluster), random_(calls.generator("access.redirects")) {
  cluster.check().add_observer(*this);
}

void AccessRedirects::redirect(const Caller& caller) {
  if (redirects_.size() == kRedirectsMax) return;
  std::string queue;
  std::string target;
  AccessRequest request{.path = "/conclave.v1.Queues/Create", .caller = caller};
  for (int attempts = random_.coin() ? 1 : 16; attempts > 0; --attempts) {
    queue = fmt::format("{}/from{}", draw_folder(random_), redirects_.size());
    target = draw_folder(random_) + "/copies";
    request.required_permissions = needs_of_setter(queue, target);
    request.required_permissions.writes.push_back(span_of_folder(queue));
    if (calls_.access_check().allows(caller, request.required_permissions)) break;
  }
  redirects_[queue].target = target;
  v1::CreateQueue create = open_queue_named(queue);
  create.mutable_settings()->set_on_dead(target);
  request.message = create.SerializeAsString();
  call_as_root("Queues/Create", open_queue_named(target), [this, request, queue](const std::string& /*answer*/) {
    calls_.call(request, [this, queue](const AccessCalls::Answer& answer) {
      if (answer.outcome == AccessOutcome::kAllowed) open_session(queue);
    });
  });
}

void AccessRedirects::call_as_root(const std::string& method, const google::protobuf::MessageLite& message,
                                   std::function<void(const std::string& answer)> next) {
  AccessRequest request{.path = "/conclave.v1." + method,
                        .message = message.SerializeAsString(),
                        .caller = {.credentials = {.is_local = true}}};
  calls_.call(std::move(request), [next = std::move(next)](const AccessCalls::Answer& answer) {
    if (answer.outcome == AccessOutcome::kAllowed) next(answer.message);
  });
}

void AccessRedirects::open_session(const std::string& queue) {
  v1::OpenSession open;
  open.set_session(cluster_.next_lease().value());
  open.set_secret(kDyingSessionSecret);
  open.set_ttl_ms(5000);
  call_as_root("Sessions/Open", open,
               [this, queue, session = open.session()](const std::string& /*answer*/) { enqueue(queue, session, 1); });
}

void AccessRedirects::enqueue(const std::string& queue, int64_t session, uint64_t sequence) {
  if (sequence > kDeathsPerQueue * kOperationsPerDeath) return;
  auto request = operation_of<v1::EnqueueRequest>(session, sequence);
  request.mutable_enqueue()->set_queue(queue);
  request.mutable_enqueue()->set_task(std::to_string(sequence));
  request.mutable_enqueue()->set_payload(NodeCheck::kRepeatableValuePrefix + queue);
  call_as_root("Queues/Enqueue", request, [this, queue, session, sequence](const std::string& /*answer*/) {
    calls_.after(random_.exponential(std::chrono::milliseconds(300)),
                 [this, queue, session, sequence] { take_and_fail(queue, session, sequence + 1); });
  });
}

void AccessRedirects::take_and_fail(const std::string& queue, int64_t session, uint64_t sequence) {
  auto take = operation_of<v1::TakeRequest>(session, sequence);
  take.mutable_take()->add_queues(queue);
  take.mutable_take()->set_up_to_ms(300);
  call_as_root("Queues/Take", take, [this, queue, session, sequence](const std::string& answer) {
    v1::TasksTaken taken;
    if (!taken.ParseFromString(answer) || taken.tasks().empty()) return enqueue(queue, session, sequence + 1);
    auto request = operation_of<v1::FailedRequest>(session, sequence + 1);
    v1::Failed& failed = *request.mutable_failed();
    failed.set_queue(queue);
    failed.set_task(taken.tasks(0).task().item());
    failed.set_token(taken.tasks(0).task().token());
    failed.set_do_not_retry(true);
    call_as_root("Queues/Failed", request, [this, queue, session, sequence](const std::string& /*answer*/) {
      enqueue(queue, session, sequence + 2);
    });
  });
}

void AccessRedirects::on_command(const NodeCheck::AppliedCommand& command) {
  constexpr std::string_view kSetterRecords = "on-dead/";
  for (const NodeCheck::RecordChange& change : command.records) {
    if (!change.is_put || !change.key.starts_with(kSetterRecords)) continue;
    coordination::OnDeadRecord record;
    ASSERT(decode(change.value, record));
    const auto found = redirects_.find(change.key.substr(kSetterRecords.size()));
    if (found != redirects_.end()) found->second.setter = record.setter;
  }
}

void AccessRedirects::on_event(int64_t /*revision*/, const NodeCheck::Event& event) {
  if (!event.value.starts_with(NodeCheck::kRepeatableValuePrefix)) return;
  const auto found = redirects_.find(event.value.substr(1));
  if (found == redirects_.end() || found->second.setter.empty()) return;
  const auto& [queue, redirect] = *found;
  const AccessRules& rules = calls_.access_check().rules();
  const bool may_copy =
      rules.allows({.credentials = {.certificate = redirect.setter}}, needs_of_setter(queue, redirect.target));
  if (event.key.starts_with(queue + ".dead/") && !may_copy) calls_.count("deaths after a setter's revocation");
  if (!event.key.starts_with(redirect.target + '/')) return;
  calls_.count("copies of dead tasks judged");
  if (!may_copy) {
    cluster_.check().report_violation(
        fmt::format("a dead task of {} was copied into {}, although its setter {} lacked a permission. The rules: {}",
                    queue, redirect.target, redirect.setter, describe(rules)));
  }
}

}  // namespace conclave::sim
