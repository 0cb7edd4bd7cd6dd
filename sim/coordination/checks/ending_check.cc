#include "sim/coordination/checks/ending_check.h"

#include <array>
#include <ranges>

#include <fmt/format.h>

#include "base/bytes.h"
#include "base/feature_levels.h"
#include "base/key_layout.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::sim {

EndingCheck::Truth& EndingCheck::change(const Name& name, LogIndex index) {
  std::vector<Truth>& truths = truths_.try_emplace(name, 1).first->second;
  if (truths.back().since != index) truths.emplace_back(Truth(truths.back())).since = index;
  return truths.back();
}

void EndingCheck::on_step(const QueueHistory::Step& step) {
  using enum QueueHistory::Author;
  const LogIndex index = step.command.index;
  for (const NodeCheck::RecordChange& record : step.command.records) {
    if (record.key == keyspace::kFeatureLevelRecordKey)
      can_mark_dead_letters_ = ByteReader(record.value).varint() >= kEndRecordsFeatureLevel;
  }
  for (const auto& [name, task] : step.deleted) {
    Truth& truth = change(name, index);
    const bool is_done = step.author == kSession || step.author == kEtcdClient;
    const bool is_dead = step.is_dead_lettered(name) && step.author != kEtcdClient;
    truth.phase = is_dead ? Phase::kDead : is_done ? Phase::kDone : Phase::kCancelled;
    truth.was_ever_done = truth.was_ever_done || truth.phase == Phase::kDone;
  }
  for (const auto& [name, before] : step.put) {
    Truth& truth = change(name, index);
    // The leader cannot store that this task supersedes the dead letter, so a compaction makes that count again.
    if (truth.phase == Phase::kDead && !can_mark_dead_letters_) truth.has_unmarked_dead_letter = true;
    truth.phase = step.stopped.contains(name) ? Phase::kStopping : Phase::kLive;
    if (!name.first.ends_with(kDeadSide) || step.stopped.contains(name)) continue;
    const Name origin(name.first.substr(0, name.first.size() - kDeadSide.size()), name.second);
    change(origin, index).has_users_dead_letter = !step.deleted.contains(origin);
  }
  stop_count_ += step.stopped.size();
}

bool EndingCheck::allows(const Truth& truth, const std::optional<v1::TaskDescription>& task) {
  // What has ended is forgotten after a while, or at once if the queue keeps no results.
  if (!task) return truth.phase != Phase::kLive;
  const bool has_ended = truth.phase != Phase::kLive && truth.phase != Phase::kStopping;
  switch (task->state()) {
    case v1::DEAD:
      return truth.phase == Phase::kDead ||
             (has_ended && (truth.has_users_dead_letter || truth.has_unmarked_dead_letter));
    case v1::DONE:
      return truth.phase == Phase::kDone || (has_ended && truth.was_ever_done && task->result_state() == v1::NO_RESULT);
    default:
      return truth.phase == (task->stopping() ? Phase::kStopping : Phase::kLive);
  }
}

void EndingCheck::note_report(const Name& name, LogIndex asked_at, const std::optional<v1::TaskDescription>& task) {
  if (task && task->state() == v1::DEAD) ++reported_death_count_;
  const std::vector<Truth>& truths = truths_.try_emplace(name, 1).first->second;
  const Truth& latest = truths.back();
  for (const Truth& truth : std::views::reverse(truths)) {
    if (allows(truth, task)) return;
    if (truth.since <= asked_at) break;
  }
  constexpr std::array kPhaseNames{"absent", "live", "stopping", "done", "dead", "cancelled"};
  history_.report(name, fmt::format("is reported as {{{}}}, but has been {} since entry {}",
                                    task ? task->ShortDebugString() : "unknown",
                                    kPhaseNames.at(static_cast<size_t>(latest.phase)), latest.since));
}

}  // namespace conclave::sim
