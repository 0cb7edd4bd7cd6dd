#include "api/monitoring/longest_wait.h"

#include <utility>

#include "coordination/claims/holders.h"
#include "coordination/common/recipe.h"

namespace conclave::api {
namespace {

constexpr Duration kBackgroundScanInterval = std::chrono::minutes(1);

}  // namespace

Duration LongestWait::get() {
  if (context_.keyspace().is_busy()) return last_result_;
  const Instant now = context_.now();
  uint32_t units = kReadUnitsPerTurn;
  if (!scan_ && now >= next_scan_at_) {
    scan_.emplace();
    if (!run(units)) {
      next_scan_at_ = now + kBackgroundScanInterval;
      context_.jobs().start(*this);
    }
  }
  const keyspace::KeyspaceView view(context_.keyspace());
  const auto claim = oldest_ ? view.get(oldest_->key) : std::nullopt;
  // The claim may have been granted since a scan in the background cached its lock's holders.
  if (claim) newest_holders_.erase(std::string(coordination::name_of(claim->key)));
  const bool still_waits = claim && claim->create == oldest_->create &&
                           coordination::is_waiting_for_lock(view, *claim, newest_holders_, units);
  if (!scan_) newest_holders_.clear();
  last_result_ = still_waits ? context_.ages().of_revision(now, claim->create).duration : Duration();
  return last_result_;
}

bool LongestWait::run(uint32_t& units) {
  if (context_.keyspace().is_busy()) return false;
  const keyspace::KeyspaceView view(context_.keyspace());
  const bool is_complete = scan_->step(context_.keyspace(), units, [&](const keyspace::KeyValue& key) {
    if ((!oldest_in_scan_ || key.create < oldest_in_scan_->create) &&
        coordination::is_waiting_for_lock(view, key, newest_holders_, units)) {
      oldest_in_scan_ = Waiter{.key = std::string(key.key), .create = key.create};
    }
  });
  if (!is_complete) return false;
  oldest_ = std::exchange(oldest_in_scan_, std::nullopt);
  scan_.reset();
  newest_holders_.clear();
  return true;
}

}  // namespace conclave::api
