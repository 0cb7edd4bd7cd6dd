#include "sim/schedules/worker.h"

#include <string>

#include "sim/queues/attempts_check.h"
#include "sim/schedules/check.h"

namespace conclave::sim {

void VisitingWorker::visit() {
  v1::OpenSession open;
  open.set_session(cluster_.next_lease().value());
  open.set_secret(std::string(16, 's'));
  open.set_ttl_ms(4000);
  v1::SessionIdentity identity;
  identity.set_session(open.session());
  identity.set_secret(open.secret());
  identity.set_incarnation(1);
  identity.set_sequence(1);
  cluster_.call(cluster_.pick_server(), "/conclave.v1.Sessions/Open", open,
                [this, identity](const NodeResponse& response) {
                  if (response.is_ok()) take(identity);
                });
}

void VisitingWorker::take(v1::SessionIdentity identity) {
  v1::TakeRequest request;
  *request.mutable_identity() = identity;
  request.mutable_take()->add_queues(std::string(kScheduledQueue));
  request.mutable_take()->set_count(static_cast<uint32_t>(1 + random_.below(8)));
  request.mutable_take()->set_up_to_ms(1000);
  cluster_.call(cluster_.pick_server(), "/conclave.v1.Queues/Take", request,
                [this, identity = std::move(identity)](const NodeResponse& response) mutable {
                  if (!response.is_ok()) return;
                  const auto taken = parse_answer<v1::TasksTaken>(response.message);
                  for (const v1::TakenTask& each : taken.tasks()) {
                    identity.set_sequence(identity.sequence() + 1);
                    world_.scheduler().schedule(world_.now() + random_.exponential(std::chrono::milliseconds(700)),
                                                [this, identity, task = each.task()] { finish(identity, task); });
                  }
                });
}

void VisitingWorker::finish(const v1::SessionIdentity& identity, const v1::OwnedItem& task) {
  const auto send = [&](const char* path, auto& request, auto& report) {
    *request.mutable_identity() = identity;
    report.set_queue(std::string(kScheduledQueue));
    report.set_task(task.item());
    report.set_token(task.token());
    cluster_.call(cluster_.pick_server(), path, request);
  };
  const uint64_t percent = random_.below(100);
  if (percent < 40) {
    v1::DoneRequest request;
    send("/conclave.v1.Queues/Done", request, *request.mutable_done());
  } else if (percent < 90) {
    v1::FailedRequest request;
    request.mutable_failed()->set_do_not_retry(percent < 75);
    request.mutable_failed()->set_error(kOwnFailure);
    send("/conclave.v1.Queues/Failed", request, *request.mutable_failed());
  }
}

}  // namespace conclave::sim
