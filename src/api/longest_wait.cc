#include "api/longest_wait.h"

#include <utility>

#include "layers/listing.h"
#include "layers/recipe.h"

namespace conclave::api {
namespace {

constexpr Duration kBackgroundScanInterval = std::chrono::minutes(1);

}  // namespace

Duration LongestWait::get() {
  if (context_.keyspace().is_busy()) return last_result_;
  const Instant now = context_.now();
  if (!scan_ && now >= next_scan_at_) {
    scan_.emplace();
    if (uint32_t units = kReadUnitsPerTurn; !run(units)) {
      next_scan_at_ = now + kBackgroundScanInterval;
      context_.jobs().start(*this);
    }
  }
  const auto claim = oldest_ ? keyspace::KeyspaceView(context_.keyspace()).get(oldest_->key) : std::nullopt;
  const bool still_waits = claim && claim->create == oldest_->create && is_waiting(*claim);
  if (!scan_) last_holders_.clear();
  last_result_ = still_waits ? context_.ages().of_revision(now, claim->create).duration : Duration();
  return last_result_;
}

bool LongestWait::run(uint32_t& units) {
  if (context_.keyspace().is_busy()) return false;
  const bool is_complete = scan_->step(context_.keyspace(), units, [this](const keyspace::KeyValue& key) {
    if ((!oldest_in_scan_ || key.create < oldest_in_scan_->create) && is_waiting(key)) {
      oldest_in_scan_ = Waiter{.key = std::string(key.key), .create = key.create};
    }
  });
  if (!is_complete) return false;
  oldest_ = std::exchange(oldest_in_scan_, std::nullopt);
  scan_.reset();
  last_holders_.clear();
  return true;
}

// Candidates of an election are meant to wait, so they do not count. Those of etcd's recipe cannot be told from waiters
// for a lock, except by their value: a lock's claim has none.
bool LongestWait::is_waiting(const keyspace::KeyValue& key) {
  if (!layers::is_on_original_lease(key)) return false;
  const keyspace::KeyspaceView view(context_.keyspace());
  const ByteView name = layers::name_of(key.key);
  const std::optional<keyspace::KeyValue> owner = layers::owner_of(view, name);
  if (!owner || owner->key == key.key) return false;
  if (layers::claim_record_of(view, key.key).kind == layers::ClaimKind::kElection) return false;
  const uint32_t holder_limit = layers::holder_limit_of(view, key);
  if (holder_limit == 1) return key.value.empty();
  // Finding the holders of a shared lock takes a step for each, so it is avoided where all claims are known to hold it.
  const std::string prefix = layers::claim_prefix(name);
  const std::string prefix_end = layers::claim_prefix_end(prefix);
  const bool may_be_full = view.count(keyspace::KeyRange::of(prefix, prefix_end)) > holder_limit;
  if (!may_be_full && layers::holder_limit_of(view, *owner) == holder_limit) return false;
  const auto [known, is_new] = last_holders_.try_emplace(std::string(name));
  if (is_new) {
    const std::vector<keyspace::KeyValue> holders = layers::holders_of(view, name, SIZE_MAX);
    if (!holders.empty()) known->second = holders.back().create;
  }
  return key.create > known->second;
}

}  // namespace conclave::api
