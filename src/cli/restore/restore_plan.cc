#include "cli/restore/restore_plan.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>
#include <google/protobuf/util/json_util.h>

#include "base/key_layout.h"
#include "cli/namespace/move_checks.h"
#include "conclave/v1/namespaces.pb.h"
#include "server/recovery/empty_cluster.h"

namespace conclave::cli {
namespace {

// A task shares its transaction with the progress key and the queue's declaration.
constexpr size_t kBytesBesideATask = size_t{32} << 10;
// Only Queues.EnqueueMany writes a task together with its delay, and this is its limit.
constexpr size_t kDelayedTaskBytesMax = size_t{64} << 10;

// An old copy of such a key would mislead the command that keeps it.
bool belongs_to_a_command(std::string_view key) {
  return key.starts_with(kRestoreProgressPrefix) || key.starts_with(kMoveMarkerPrefix) ||
         key == server::kImportMarkerKey;
}

PlannedKey* find_planned_key(RestorePlan& plan, const std::string& key) {
  const auto found = std::ranges::lower_bound(plan.keys, key, {},
                                              [](const PlannedKey& each) -> const auto& { return each.saved->key; });
  return found != plan.keys.end() && found->saved->key == key ? &*found : nullptr;
}

class RestorePlanner {
 public:
  RestorePlanner(RestoreCalls& calls, const server::SavedKeys& saved, const RestoreChoices& choices)
      : calls_(calls), saved_(saved), plan_{.choices = choices} {}

  Outcome<RestorePlan> run() {
    for (const server::SavedKey& key : saved_.keys) {
      if (!belongs_to_a_command(key.key)) plan_.keys.push_back({.saved = &key});
    }
    RETURN_IF_ERROR(compare_with_cluster());
    RETURN_IF_ERROR(read_declarations());
    RETURN_IF_ERROR(find_closed_namespaces());
    std::map<std::string, PlannedQueue> queues;
    for (size_t i = 0; i < plan_.keys.size(); ++i) {
      PlannedKey& key = plan_.keys[i];
      const std::string& parent = key.saved->parent;
      key.kind = kind_of(*key.saved);
      if (key.is_written()) key.action = action_for(key);
      if (key.is_queued() && plan_.choices.includes_tasks && !is_a_pool_now(parent)) queues[parent].keys.push_back(i);
      if (key.kind == Kind::kItem && key.is_written() && !pools_.contains(parent)) plan_.missing_pools.insert(parent);
    }
    if (!queues.empty()) RETURN_IF_ERROR(check_root());
    for (auto& [name, queue] : queues) {
      queue.name = name;
      RETURN_IF_ERROR(add_queue(std::move(queue)));
    }
    return std::move(plan_);
  }

 private:
  using Kind = PlannedKey::Kind;
  using Action = PlannedKey::Action;

  Outcome<> compare_with_cluster() {
    size_t count = 0;
    return calls_.for_each_key(plan_.choices.prefix, [&](const mvccpb::KeyValue& live) {
      if (++count % 1000 == 0) calls_.show_progress(fmt::format("compared {} keys", count));
      PlannedKey* const key = find_planned_key(plan_, live.key());
      if (key == nullptr) {
        if (!belongs_to_a_command(live.key()) && !live.key().starts_with(kReservedKeyPrefix))
          ++plan_.keys_only_in_cluster;
        return;
      }
      key->create_revision = live.create_revision();
      key->mod_revision = live.mod_revision();
      key->action = live.value() == key->saved->value ? Action::kSame : Action::kOverwrite;
      if (live.lease() != 0) key->action = Action::kLeased;
    });
  }

  // A user who may read a prefix may also read the declarations that begin with it.
  Outcome<> read_declarations() {
    const std::string& prefix = plan_.choices.prefix;
    std::set<std::string> shorter_names;
    for (const PlannedKey& key : plan_.keys) {
      for (const std::string& name : {key.saved->parent, server::queue_of_dead_letters(key.saved->parent)}) {
        if (!name.empty() && !name.starts_with(prefix)) shorter_names.insert(name);
      }
    }
    const auto note = [this](const mvccpb::KeyValue& declaration) {
      const std::string& key = declaration.key();
      if (key.starts_with(kPoolKeyPrefix)) pools_.insert(key.substr(kPoolKeyPrefix.size()));
      if (key.starts_with(kQueueKeyPrefix))
        queues_[key.substr(kQueueKeyPrefix.size())] = settings_in_declaration(declaration);
    };
    for (const std::string_view kind : {kQueueKeyPrefix, kPoolKeyPrefix}) {
      RETURN_IF_ERROR(calls_.for_each_key(std::string(kind) + prefix, note));
      for (const std::string& name : shorter_names) {
        ASSIGN_OR_RETURN(const Answer answer, calls_.try_get(std::string(kind) + name));
        if (answer.status.code == net::grpc_code::kPermissionDenied) {
          plan_.hidden_names.insert(name);
          continue;
        }
        ASSIGN_OR_RETURN(const mvccpb::KeyValue declaration, calls_.key_in(answer));
        note(declaration);
      }
    }
    return {};
  }

  Outcome<> find_closed_namespaces() {
    ASSIGN_OR_RETURN(const Answer answer, calls_.try_call(rpc::namespaces::kList));
    ASSIGN_OR_RETURN(const auto list, calls_.parse<v1::NamespaceList>(answer));
    const std::string& prefix = plan_.choices.prefix;
    for (const v1::NamespaceDescription& each : list.namespaces()) {
      if (each.closed() && (prefix.starts_with(each.prefix()) || each.prefix().starts_with(prefix)))
        plan_.closed_namespaces.insert(each.name());
    }
    return {};
  }

  [[nodiscard]] bool is_queue(const std::string& name) const {
    return queues_.contains(name) || saved_.queues.contains(name);
  }
  [[nodiscard]] bool is_a_pool_now(const std::string& parent) const {
    const std::string origin = server::queue_of_dead_letters(parent);
    return pools_.contains(parent) || (is_queue(origin) && pools_.contains(origin));
  }
  [[nodiscard]] bool may_be_unique(const std::string& name) const {
    const auto says_so = [&](const std::map<std::string, v1::QueueSettings>& queues) {
      const auto found = queues.find(name);
      return found != queues.end() && found->second.unique_for_ms() > 0;
    };
    return says_so(queues_) || says_so(saved_.queues);
  }

  [[nodiscard]] Kind kind_of(const server::SavedKey& key) const {
    const bool is_item = pools_.contains(key.parent) || saved_.pools.contains(key.parent);
    if (is_queue(server::queue_of_dead_letters(key.parent)) && !saved_.pools.contains(key.parent))
      return Kind::kDeadLetter;
    if (is_queue(key.parent)) return Kind::kTask;
    if (key.key.ends_with(kPeriodRecordSuffix)) return Kind::kOncePerRecord;
    return is_item ? Kind::kItem : Kind::kKey;
  }

  // The tasks of an open queue can be older than its declaration.
  [[nodiscard]] bool was_meant_for_queue(const PlannedKey& key) const {
    const std::string& parent = key.saved->parent;
    const std::string queue = key.kind == Kind::kDeadLetter ? server::queue_of_dead_letters(parent) : parent;
    if (saved_.queues.contains(parent) || saved_.queues.contains(queue)) return true;
    return !saved_.pools.contains(parent) && queues_.at(queue).open();
  }

  // For a key that is missing or differs.
  [[nodiscard]] Action action_for(const PlannedKey& key) const {
    const server::SavedKey& saved = *key.saved;
    const bool exists = key.action == Action::kOverwrite;
    if (key.is_queued() && is_a_pool_now(saved.parent)) return Action::kNowAPool;
    if (key.is_queued() && !was_meant_for_queue(key)) return Action::kNowAQueue;
    if ((key.is_queued() || key.kind == Kind::kOncePerRecord) && !plan_.choices.includes_tasks)
      return Action::kNeedsTasksFlag;
    if (exists && !plan_.choices.overwrites) return Action::kDiffers;
    const size_t bytes = conditional_write(plan_, key).ByteSizeLong() + (key.is_queued() ? kBytesBesideATask : 0);
    if (bytes > RestoreCalls::kRequestBytesMax) return Action::kTooLarge;
    // A queue of unique tasks skips a task that it has already.
    if (saved.delay_ms > 0 && (saved.value.size() > kDelayedTaskBytesMax || (exists && may_be_unique(saved.parent))))
      return Action::kCannotBeDelayed;
    return key.action;
  }

  // Moves.Import needs root, and it is better to learn that before anything is changed.
  Outcome<> check_root() {
    v1::ExportFacts request;
    request.set_prefix(std::string(kRestoreProgressPrefix));
    ASSIGN_OR_RETURN(const Answer answer, calls_.try_call(rpc::moves::kExport, request));
    if (answer.status.code != net::grpc_code::kPermissionDenied) return {};
    return failed(kPermission, "only root may bring back tasks and dead letters",
                  "Nothing was changed. Leave out --tasks to restore the other keys.");
  }

  Outcome<> add_queue(PlannedQueue queue) {
    const std::string progress_key = restore_progress_key(saved_.backup_id, queue.name);
    ASSIGN_OR_RETURN(queue.progress, calls_.get(progress_key));
    queue.progress.set_key(progress_key);
    ASSIGN_OR_RETURN(RestoreProgress progress, decode_restore_progress(queue.progress));
    RETURN_IF_ERROR(settle_attempt(calls_, queue.name, progress));
    bool has_writes = false;
    for (const size_t i : queue.keys) {
      PlannedKey& key = plan_.keys[i];
      if (key.action == Action::kAdd && progress.covers(key.place())) key.action = Action::kRestoredBefore;
      has_writes = has_writes || key.is_written();
    }
    if (!has_writes && progress.unfinished_since == 0) return {};
    // The keys are sorted by name already, which decides among tasks of the same revision.
    std::ranges::stable_sort(queue.keys, {}, [this](size_t i) { return plan_.keys[i].place().revision; });
    if (has_writes) {
      (is_queue(queue.name) ? queue.paused : queue.undeclared).push_back(queue.name);
      const std::string origin = server::queue_of_dead_letters(queue.name);
      if (is_queue(origin)) queue.paused.push_back(origin);
    }
    plan_.queues.push_back(std::move(queue));
    return {};
  }

  RestoreCalls& calls_;
  const server::SavedKeys& saved_;
  RestorePlan plan_;
  // The declarations in the running cluster.
  std::map<std::string, v1::QueueSettings> queues_;
  std::set<std::string> pools_;
};

}  // namespace

bool RestorePlan::changes_anything() const {
  return !queues.empty() || std::ranges::any_of(keys, &PlannedKey::is_written);
}

Outcome<RestorePlan> plan_restore(RestoreCalls& calls, const server::SavedKeys& saved, const RestoreChoices& choices) {
  return RestorePlanner(calls, saved, choices).run();
}

etcdserverpb::TxnRequest conditional_write(const RestorePlan& plan, const PlannedKey& key) {
  const server::SavedKey& saved = *key.saved;
  etcdserverpb::TxnRequest txn;
  require_mod_revision(txn, saved.key, key.mod_revision);
  const auto require_no_queue = [&](const std::string& name) {
    if (!name.empty() && !plan.hidden_names.contains(name)) require_mod_revision(txn, declaration_key_of(name), 0);
  };
  if (!key.is_queued()) require_no_queue(saved.parent);
  if (key.kind == PlannedKey::Kind::kKey) require_no_queue(server::queue_of_dead_letters(saved.parent));
  add_put_to(txn, saved.key, saved.value);
  return txn;
}

Outcome<> check_restored_keys(RestoreCalls& calls, RestorePlan& plan) {
  std::set<const PlannedKey*> restored;
  RETURN_IF_ERROR(calls.for_each_key(plan.choices.prefix, [&](const mvccpb::KeyValue& live) {
    const PlannedKey* const key = find_planned_key(plan, live.key());
    if (key != nullptr && live.lease() == 0 && live.value() == key->saved->value) restored.insert(key);
  }));
  for (PlannedKey& key : plan.keys) {
    if (key.is_written() && !restored.contains(&key)) key.action = PlannedKey::Action::kWrittenMeanwhile;
  }
  return {};
}

v1::QueueSettings settings_in_declaration(const mvccpb::KeyValue& declaration) {
  v1::QueueSettings settings;
  google::protobuf::util::JsonParseOptions options;
  options.ignore_unknown_fields = true;
  const bool is_parsed = google::protobuf::util::JsonStringToMessage(declaration.value(), &settings, options).ok();
  return is_parsed ? settings : v1::QueueSettings();
}

}  // namespace conclave::cli
