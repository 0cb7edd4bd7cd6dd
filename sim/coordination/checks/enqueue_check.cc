#include "sim/coordination/checks/enqueue_check.h"

#include <algorithm>

#include <fmt/format.h>

#include "base/key_layout.h"

namespace conclave::sim {
namespace {

constexpr std::string_view kUniqueMarkerPrefix = "unique/";
constexpr std::string_view kDoneTimerPrefix = "timer/done/";

std::vector<QueueHistory::Name> enqueued_names(const v1::SessionRequest& request) {
  std::vector<QueueHistory::Name> names;
  if (request.has_enqueue()) names.emplace_back(request.enqueue().queue(), request.enqueue().task());
  for (const v1::NewTask& task : request.enqueue_many().tasks())
    names.emplace_back(request.enqueue_many().queue(), task.task());
  return names;
}

}  // namespace

void EnqueueCheck::on_step(const Step& step) {
  const bool is_enqueue = step.request != nullptr && (step.request->has_enqueue() || step.request->has_enqueue_many());
  if (is_enqueue && !step.put.empty()) check_enqueue(step);
  for (const auto& [name, before] : step.put) {
    // Any other put is never skipped, and promises nothing.
    if (!is_enqueue) unique_names_[name] = {.most = unique_names_[name].most};
  }
  for (const auto& [name, task] : step.deleted) {
    UniqueName& unique = unique_names_[name];
    const auto setting = static_cast<int64_t>(history_.settings(name.first).range("unique_for_ms", {}).most);
    unique.most = std::max<Duration>(unique.most, std::chrono::milliseconds(setting));
    unique.gone_at = step.command.now;
    const bool is_done = step.command.header.kind == keyspace::CommandKind::kTxn || step.completion_of(name) != nullptr;
    if (!is_done) unique.least = {};
  }
  follow_records(step);
}

void EnqueueCheck::check_enqueue(const Step& step) {
  const v1::EnqueueMany& many = step.request->enqueue_many();
  for (const v1::KeyGuard& guard : many.guards()) check_guard(step, guard);
  for (const Name& name : enqueued_names(*step.request)) {
    const auto setting = static_cast<uint64_t>(history_.settings(name.first).get("unique_for_ms"));
    const Duration unique_for = std::chrono::milliseconds(many.unique_for_ms() > 0 ? many.unique_for_ms() : setting);
    const bool may_skip = many.if_absent() || unique_for > Duration();
    const auto put = step.put.find(name);
    if (put == step.put.end()) {
      if (!may_skip || (!history_.tasks().contains(name) && !is_remembered_by_servers(name)))
        history_.report(name, "was skipped without a reason");
      continue;
    }
    put_by_request_[{static_cast<int64_t>(step.command.header.session.value()), step.command.header.sequence}].insert(
        name);
    UniqueName& unique = unique_names_[name];
    if (may_skip && put->second && !put->second->is_stopping)
      history_.report(name, "was enqueued again while it is there");
    if (may_skip && !unbounded_clock_drift_ && unique.gone_at != kNever &&
        step.command.now < unique.gone_at + unique.least) {
      history_.report(name,
                      fmt::format("is unique for {} ms, but was enqueued again {} ms after it was done",
                                  to_milliseconds(unique.least), to_milliseconds(step.command.now - unique.gone_at)));
    }
    unique = {.least = unique_for,
              .most = std::max(unique_for, is_remembered_by_servers(name) ? unique.most : Duration())};
  }
}

void EnqueueCheck::check_guard(const Step& step, const v1::KeyGuard& guard) const {
  const bool is_owner_key = guard.key().starts_with(kOwnershipKeyPrefix);
  const Name name = parse_item_key("queue", ByteView(guard.key()).substr(is_owner_key ? kOwnershipKeyPrefix.size() : 0))
                        .value_or(Name());
  QueueHistory::Task key;
  if (is_owner_key) {
    if (const auto owner = history_.owners().find(name); owner != history_.owners().end())
      key.create_revision = owner->second.token;
  } else if (const auto put = step.put.find(name); put != step.put.end()) {
    key = put->second.value_or(key);
  } else if (const auto task = history_.tasks().find(name); task != history_.tasks().end()) {
    key = task->second;
  }
  if (guard.has_mod_revision_below() ? key.mod_revision < guard.mod_revision_below()
                                     : key.create_revision == guard.create_revision())
    return;
  history_.report(step.put.begin()->first, fmt::format("was enqueued against its guard {}", guard.ShortDebugString()));
}

void EnqueueCheck::follow_records(const Step& step) {
  for (const NodeCheck::RecordChange& change : step.command.records) {
    std::optional<Name> name = QueueHistory::task_of_record(kUniqueMarkerPrefix, change.key);
    if (!name) name = QueueHistory::task_of_record(kDoneTimerPrefix, change.key);
    if (!name) continue;
    if (change.is_put) {
      records_.insert(change.key);
    } else {
      records_.erase(change.key);
      UniqueName& unique = unique_names_[*name];
      // Purging a queue forgets its names.
      if (step.author == QueueHistory::Author::kOperator) unique.least = {};
      // For a task that an etcd client deleted, the time runs only from when the leader has noticed.
      if (change.key.starts_with(kUniqueMarkerPrefix) && unique.gone_at != kNever) {
        unique.least -= step.command.now - unique.gone_at;
        unique.gone_at = step.command.now;
      }
    }
  }
}

bool EnqueueCheck::is_remembered_by_servers(const Name& name) const {
  const std::string suffix = name.first + '\0' + name.second;
  return records_.contains(std::string(kUniqueMarkerPrefix) + suffix) ||
         records_.contains(std::string(kDoneTimerPrefix) + suffix);
}

void EnqueueCheck::note_enqueued(int64_t session, const v1::SessionRequest& request, const v1::Enqueued& enqueued) {
  const std::set<Name>& put = put_by_request_[{session, request.sequence()}];
  int position = 0;
  for (const Name& name : enqueued_names(request)) {
    const bool is_reported = position >= enqueued.results_size() || enqueued.results(position) == v1::ENQUEUED;
    ++position;
    if (!is_reported) ++skipped_count_;
    if (is_reported == put.contains(name)) continue;
    history_.report(name, fmt::format("was {}, but session {:x} was told the opposite for sequence {}",
                                      is_reported ? "skipped" : "enqueued", session, request.sequence()));
  }
}

void EnqueueCheck::check_delays_end(const ServiceTime& service) const {
  for (const auto& [name, unique] : unique_names_) {
    if (unique.gone_at == kNever || !is_remembered_by_servers(name) || !service.is_overdue(unique.gone_at, unique.most))
      continue;
    history_.report(name, fmt::format("is unique for {} ms, and is remembered too long", to_milliseconds(unique.most)));
  }
}

}  // namespace conclave::sim
