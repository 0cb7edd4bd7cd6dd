#include "sim/move/caller.h"

#include <chrono>
#include <utility>

#include <fmt/format.h>

#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "etcd/rpc.pb.h"

namespace conclave::sim {
namespace {

constexpr size_t kCalledNames = 6;
constexpr uint64_t kStepsBetweenCalls = 30;

}  // namespace

MoveCaller::MoveCaller(Random random, MoveCheck& check, std::map<std::string, uint64_t>& counts)
    : random_(random), check_(check), counts_(counts), names_(kCalledNames) {
  for (Name& name : names_) replace(name);
}

void MoveCaller::step(Instant now, const std::array<Region*, 2>& regions) {
  for (Name& name : names_) {
    // The dead letter is a plain key, so it tells of a death whatever the records say.
    const std::string dead = coordination::item_key(coordination::dead_letter_queue_name(kMovingQueue), name.task);
    for (Region* const region : regions) {
      const keyspace::Version* const letter =
          region == nullptr ? nullptr : region->newest_keyspace().store().live_version(dead);
      name.has_died = name.has_died || (letter != nullptr && letter->value() == name.value);
    }
    if (name.call != nullptr && (name.call->has_ended() || now >= name.deadline)) end_call(name);
    const size_t side = random_.below(regions.size());
    if (name.call == nullptr && regions.at(side) != nullptr && random_.chance(1, kStepsBetweenCalls))
      begin_call(now, name, side, *regions.at(side));
  }
}

void MoveCaller::begin_call(Instant now, Name& name, size_t side, Region& region) {
  const auto call = [&](Action action, std::string_view path, const google::protobuf::MessageLite& request) {
    name.action = action;
    name.side = side;
    name.deadline = now + std::chrono::seconds(2);
    name.call = region.call(random_.below(Region::kVoters), path, request.SerializeAsString());
  };
  const keyspace::Namespace* const space = moving_namespace_in(region.newest_keyspace());
  const bool may_write = space != nullptr && !space->is_closed;
  if (name.value.empty() || (may_write && random_.chance(1, name.ended_in || name.is_cancelled ? 12 : 60))) {
    if (!may_write) return;
    const uint64_t cancels = name.cancels + (name.is_cancelled ? 1 : 0);
    name = {.task = name.task, .value = fmt::format("{} {}", cancels, ++last_number_), .cancels = cancels};
    etcdserverpb::PutRequest put;
    put.set_key(coordination::item_key(kMovingQueue, name.task));
    put.set_value(name.value);
    call(Action::kPut, "/etcdserverpb.KV/Put", put);
  } else if (may_write && !name.ended_in && random_.chance(1, 60)) {
    v1::CancelTask cancel;
    cancel.set_queue(kMovingQueue);
    cancel.set_task(name.task);
    call(Action::kCancel, "/conclave.v1.Queues/Cancel", cancel);
  } else {
    v1::DescribeTask describe;
    describe.set_queue(kMovingQueue);
    describe.set_task(name.task);
    call(Action::kAsk, "/conclave.v1.Queues/Task", describe);
  }
}

void MoveCaller::end_call(Name& name) {
  const std::shared_ptr<RegionCall> call = std::exchange(name.call, nullptr);
  const bool is_answered = !call->responses.empty();
  if (name.action == Action::kAsk) {
    if (v1::TaskDescription task; is_answered && task.ParseFromString(call->responses.front())) {
      check_report(name, task);
    } else if (call->status && call->status->message.starts_with("NO_TASK")) {
      check_report(name, std::nullopt);
    }
  } else if (v1::TaskCancelled cancelled; name.action == Action::kCancel && is_answered &&
                                          cancelled.ParseFromString(call->responses.front()) &&
                                          cancelled.state() != v1::DEAD) {
    name.is_cancelled = true;
  } else if (name.action == Action::kCancel || !is_answered) {
    // The write may yet take effect, so nothing is known about this name any more.
    replace(name);
  }
  call->cancel();
}

void MoveCaller::check_report(Name& name, const std::optional<v1::TaskDescription>& task) {
  bool is_true = false;
  if (!task) {
    // A transaction that deletes its task leaves no record.
    is_true = name.is_cancelled || (!name.has_died && check_.may_be_deleted_by_worker(name.value));
  } else if (task->state() == v1::DONE) {
    is_true = !name.is_cancelled && !name.has_died && task->result() == name.value;
  } else if (task->state() == v1::DEAD) {
    is_true = name.has_died && task->attempts() == kMovingQueueAttempts && task->payload() == name.value;
  } else {
    is_true = !name.is_cancelled && !name.ended_in && task->payload() == name.value;
  }
  if (!is_true) {
    check_.violate(fmt::format("{} with '{}' {}, but cluster {} reports {{{}}}", name.task, name.value,
                               name.is_cancelled ? "was cancelled"
                               : name.has_died   ? "has died"
                                                 : "has not died",
                               name.side, task ? task->ShortDebugString() : "no task"));
  }
  if (task && task->state() != v1::DONE && task->state() != v1::DEAD) return;
  if (!name.ended_in) name.ended_in = name.side;
  if (task && name.ended_in != name.side)
    ++counts_[task->state() == v1::DONE ? "results read after a move" : "deaths read after a move"];
}

}  // namespace conclave::sim
