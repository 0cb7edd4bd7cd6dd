#include "sim/coordination/checks/attachment_check.h"

#include <algorithm>
#include <chrono>

#include <fmt/format.h>

namespace conclave::sim {

void AttachmentCheck::on_step(const QueueHistory::Step& step) {
  applied_index_ = step.command.index;
  for (const auto& [name, before] : step.put) {
    std::vector<Completion>& earlier = completions_[name];
    if (!earlier.empty() && !earlier.back().outdated_at) earlier.back().outdated_at = step.command.index;
    deleted_at_.erase(name);
  }
  for (const auto& [name, task] : step.deleted) {
    deleted_at_[name] = step.command.now;
    if (const std::string* const result = step.completion_of(name))
      completions_[name].push_back({.result = *result, .outdated_at = std::nullopt});
  }
  for (const NodeCheck::RecordChange& change : step.command.records) {
    for (const char* const kind : {"headers/", "trace/", "timer/result/"}) {
      const std::optional<Name> name = QueueHistory::task_of_record(kind, change.key);
      if (name && !change.is_put) records_.erase(change.key);
      // The leader rewrites a timer to start it.
      const bool is_rewrite = step.author == QueueHistory::Author::kLeader && records_.contains(change.key);
      if (name && change.is_put && (!is_rewrite || step.deleted.contains(*name)))
        records_[change.key] = {.name = *name, .written_at = step.command.now};
    }
  }
}

void AttachmentCheck::check_headers(const Name& name, const std::string& payload,
                                    const google::protobuf::RepeatedPtrField<v1::Header>& headers) const {
  if (headers.empty() ? !payloads_with_headers_.contains(payload) : headers[0].value() == payload) return;
  history_.report(name, headers.empty() ? "has lost its headers" : "has the headers of another task");
}

void AttachmentCheck::note_items(const v1::Items& items) const {
  for (const v1::OwnedItem& task : items.yours())
    check_headers({items.pool(), task.item()}, task.value(), task.headers());
}

void AttachmentCheck::note_outcome(const Name& name, LogIndex asked_at, const v1::TaskDescription& task) {
  check_headers(name, task.payload(), task.headers());
  if (task.result_state() != v1::RESULT_KEPT) return;
  ++read_result_count_;
  const auto is_its = [&](const Completion& completion) {
    return completion.result == task.result() && (!completion.outdated_at || *completion.outdated_at > asked_at);
  };
  if (std::ranges::none_of(completions_[name], is_its))
    history_.report(name, fmt::format("has the result '{}', which is not that of its completion", task.result()));
}

void AttachmentCheck::check_delays_end(const ServiceTime& service) const {
  for (const auto& [key, record] : records_) {
    if (key.starts_with("timer/")) {
      if (service.is_overdue(record.written_at, std::chrono::milliseconds(kSimulatedKeepResultMsMax)))
        history_.report(record.name, "has a result that has outlived its time");
    } else if (const auto deleted = deleted_at_.find(record.name); deleted != deleted_at_.end()) {
      if (service.is_overdue(deleted->second, {}))
        history_.report(record.name, fmt::format("has left a record below {}", key.substr(0, key.find('/') + 1)));
    }
  }
}

}  // namespace conclave::sim
