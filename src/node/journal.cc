#include "node/journal.h"

#include <algorithm>
#include <utility>

#include "base/mark.h"

namespace conclave::node {
namespace {

constexpr Duration kSpaceRetryMin = std::chrono::milliseconds(100);
constexpr Duration kSpaceRetryMax = std::chrono::seconds(10);

}  // namespace

Journal::Journal(std::unique_ptr<wal::Log> log, env::Clock& clock, wal::SpaceGauge& gauge)
    : log_(std::move(log)), clock_(clock), space_gauge_(gauge), queue_(log_->segment_bytes()) {}

void Journal::add(StorageJob job) {
  if (auto* persist = std::get_if<PersistJob>(&job)) {
    queue_.push(persist->batch, {.group = persist->group, .sequence = persist->sequence});
  } else if (const auto* reserve = std::get_if<UseReserveJob>(&job)) {
    queue_.use_reserve(reserve->group);
  } else if (const auto* made = std::get_if<SegmentMadeJob>(&job)) {
    log_->take_spare(made->slot, made->is_made);
    if (made->is_made) order_spare();
  }
}

Status Journal::work(std::vector<StorageResult>& results) {
  Status written;
  if (!queue_.empty()) {
    tickets_.clear();
    written = queue_.flush(*log_, tickets_, clock_, &gauge_);
    // Report only the last of a group's consecutive writes, which implies the earlier ones.
    for (size_t i = 0; i < tickets_.size(); ++i) {
      if (i + 1 < tickets_.size() && tickets_[i + 1].group == tickets_[i].group) continue;
      results.emplace_back(Persisted{.group = tickets_[i].group, .sequence = tickets_[i].sequence});
      tell_mark(tickets_[i].group);
    }
    if (!written && written.error().code != ErrorCode::kNoSpace) return written;
  }
  tell_space(results);
  return written;
}

Status Journal::upkeep(bool quiet, std::vector<StorageResult>& results) {
  if (quiet && log_->wants_idle_mark()) {
    const Status marked = log_->idle_mark();
    if (!marked && marked.error().code != ErrorCode::kNoSpace) return marked;
  }
  if (const Status reclaimed = log_->reclaim(); !reclaimed && reclaimed.error().code != ErrorCode::kNoSpace) {
    return reclaimed;
  }
  order_if_wanted();
  space_retry_ = log_->full() ? std::clamp(2 * space_retry_, kSpaceRetryMin, kSpaceRetryMax) : Duration();
  tell_space(results);
  return {};
}

void Journal::order_spare() {
  // While the disk is full, only upkeep() retries.
  if (!log_->full()) order_if_wanted();
}

void Journal::order_if_wanted() {
  if (const auto slot = log_->order_spare()) orders_.emplace_back(SegmentMakeJob{.slot = *slot});
}

void Journal::tell_mark(GroupId group) {
  const wal::GroupState* const state = log_->state(group);
  if (state == nullptr) return;  // the group has written only empty batches
  const LogIndex last = state->mark.index;
  if (std::exchange(told_marks_[group], last) != last)
    orders_.emplace_back(SnapshotMarkedJob{.group = group, .last = last});
}

void Journal::tell_space(std::vector<StorageResult>& results) {
  const wal::Space space = log_->space();
  space_gauge_.set(space.live_bytes, space.spare_bytes, space.full);
  if (space.full == std::exchange(told_full_, space.full)) return;
  REACHED(storage_space_changed);
  results.emplace_back(SpaceChanged{.full = space.full});
}

}  // namespace conclave::node
