#include "sim/families/workload.h"

#include <utility>

#include "coordination/queue/queue_settings.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "etcd/rpc.pb.h"
#include "sim/region/keys_with_prefix.h"

namespace conclave::sim {

FamilyWorkload::FamilyWorkload(std::string space, uint64_t seed, std::map<std::string, uint64_t>& counts)
    : space_(std::move(space)), random_(seed ^ 0x66616dU), check_(space_, counts) {
  for (const std::string& queue : check_.queues()) {
    clients_.emplace_back(queue, random_.fork(), check_);
    clients_.emplace_back(queue, random_.fork(), check_);
  }
}

const std::string& FamilyWorkload::step(Instant now, Region* region, bool has_faults) {
  if (region != nullptr && std::exchange(home_, region->history()) != region->history()) {
    has_queues_ = false;
    for (FamilyClient& client : clients_) client.begin_session(now);
  }
  if (region != nullptr) {
    const keyspace::KeyspaceView view(region->newest_keyspace());
    const keyspace::Namespace* const space = view.namespaces().named(space_);
    // A move copies and discards a namespace key by key.
    const bool is_whole = space == nullptr || !space->is_closed;
    if (is_whole && std::exchange(checked_, view.revision()) != view.revision()) check_.check_starts(view);
    if (is_whole && random_.chance(1, 40)) {
      check_.check_deaths(view);
      has_queues_ = declare_queues(*region);
    }
    if (has_faults && random_.chance(1, 60)) act_as_operator(*region);
  }
  if (has_faults && random_.chance(1, 400)) {
    const Duration silence = random_.between(Duration(), Duration(std::chrono::seconds(4)));
    clients_[random_.below(clients_.size())].cut_off(now + silence);
  }
  for (FamilyClient& client : clients_) client.step(now, region, has_faults && has_queues_);
  return check_.violation();
}

std::string FamilyWorkload::why_unfinished(Region& region) const {
  const std::string task = check_.find_unfinished(keyspace::KeyspaceView(region.newest_keyspace()));
  return task.empty() ? task : "the task " + task + " of a family never ends";
}

void FamilyWorkload::call(Region& region, std::string_view path, const google::protobuf::MessageLite& request) {
  (void)region.call(random_.below(Region::kVoters), path, request.SerializeAsString());
}

bool FamilyWorkload::declare_queues(Region& region) {
  const keyspace::KeyspaceView view(region.newest_keyspace());
  bool have_settings = true;
  for (const std::string& queue : check_.queues()) {
    const std::optional<keyspace::KeyValue> declared = view.get(coordination::queue_key(queue));
    if (declared && coordination::decode_queue_settings(declared->value).keep_result_ms() > 0) continue;
    have_settings = false;
    v1::CreateQueue create;
    create.set_name(queue);
    v1::QueueSettings& settings = *create.mutable_settings();
    settings.set_attempts(coordination::kTaskAttemptsSettingMax);
    settings.set_backoff_ms(50);
    settings.set_backoff_max_ms(200);
    settings.set_keep_result_ms(queue == check_.queue_of_children(Family::Fate::kBrief) ? 1000 : 3'600'000);
    settings.set_open(true);
    if (queue == check_.queue_of_parent(Family::Fate::kCalm)) settings.set_on_dead(check_.queue_of_failures());
    call(region, "/conclave.v1.Queues/Create", create);
  }
  return have_settings;
}

void FamilyWorkload::act_as_operator(Region& region) {
  using enum Family::Fate;
  const uint64_t draw = random_.below(12);
  if (draw < 2) {
    v1::RetryTasks retry;
    retry.set_queue(draw == 0 ? check_.queue_of_parent(kDying) : check_.queue_of_children(kDying));
    return call(region, "/conclave.v1.Queues/Retry", retry);
  }
  if (draw < 4) {
    v1::PurgeQueue purge;
    purge.set_queue(check_.queue_of_children(kPurged));
    purge.set_forget_done(random_.chance(1, 4));
    return call(region, "/conclave.v1.Queues/PurgeSome", purge);
  }
  const std::string queue = check_.queue_of_children(kCancelled);
  const std::string prefix = coordination::item_key(queue, std::string(1, static_cast<char>(kCancelled)));
  const std::vector<keyspace::KeyValue> tasks =
      keys_with_prefix(keyspace::KeyspaceView(region.newest_keyspace()), prefix);
  if (tasks.empty() || draw > 7) return;
  const std::string key(tasks[random_.below(tasks.size())].key);
  // A child that is deleted under its worker counts as done without a result, which only the first may be.
  if (key.ends_with(":0")) {
    etcdserverpb::DeleteRangeRequest erase;
    erase.set_key(key);
    return call(region, "/etcdserverpb.KV/DeleteRange", erase);
  }
  v1::CancelTask cancel;
  cancel.set_queue(queue);
  cancel.set_task(key.substr(queue.size() + 1));
  call(region, "/conclave.v1.Queues/Cancel", cancel);
}

}  // namespace conclave::sim
