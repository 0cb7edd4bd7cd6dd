#include "api/monitoring/claim_census.h"

#include <chrono>
#include <utility>

#include <fmt/format.h>

#include "base/metric_label.h"
#include "coordination/claims/holders.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/recipe.h"
#include "coordination/group/group_calls.h"

namespace conclave::api {
namespace {

constexpr Duration kBackgroundScanInterval = std::chrono::minutes(1);
// As many as a namespace can have of queues. The first by name are kept, so that the same ones are there each time.
constexpr size_t kNamesPerNamespaceMax = 1000;

template <class Counts>
void count_name(Counts& counts, ByteView name) {
  ++counts[std::string(name)];
  if (counts.size() > kNamesPerNamespaceMax) counts.erase(std::prev(counts.end()));
}

std::string gauge_head(std::string_view name, std::string_view help) {
  return fmt::format("# HELP conclave_{0} {1}\n# TYPE conclave_{0} gauge\n", name, help);
}

}  // namespace

std::string ClaimCensus::metrics_text(const coordination::Elections& elections) {
  if (context_.keyspace().is_busy()) return last_text_;
  if (uint32_t units = kReadUnitsPerTurn; !scan_ && context_.now() >= next_scan_at_) {
    scan_.emplace();
    if (!run(units)) {
      next_scan_at_ = context_.now() + kBackgroundScanInterval;
      context_.jobs().start(*this);
    }
  }
  (void)complete_.try_emplace(std::string(keyspace::kDefaultNamespaceName));
  std::string waits = gauge_head("lock_longest_wait_seconds",
                                 "How long the oldest waiter for a lock of the namespace `name` has waited.");
  std::string candidates =
      gauge_head("election_candidates", "Candidates of an election, with its leader. One without any is not listed.");
  std::string members = gauge_head("group_members", "Members of a group. One without any is not listed.");
  for (const auto& [space, found] : complete_) {
    waits += fmt::format("conclave_lock_longest_wait_seconds{{name=\"{}\"}} {}\n", escape_label(space),
                         std::chrono::duration<double>(wait_of(found.oldest_waiter)).count());
    for (const auto& [name, claims] : found.elections) {
      candidates += fmt::format("conclave_election_candidates{{election=\"{}\"}} {}\n", escape_label(name),
                                claims + static_cast<int64_t>(elections.count(name)));
    }
    for (const auto& [name, count] : found.groups)
      members += fmt::format("conclave_group_members{{group=\"{}\"}} {}\n", escape_label(name), count);
  }
  // Only the leader names them, so that summing over all servers gives the right value.
  last_text_ = context_.role().is_leader() ? waits + candidates + members : waits;
  return last_text_;
}

Duration ClaimCensus::wait_of(const std::optional<Waiter>& waiter) {
  const keyspace::KeyspaceView view(context_.keyspace());
  const auto claim = waiter ? view.get(waiter->key) : std::nullopt;
  if (!waiter || !claim || claim->create != waiter->create) return {};
  // The claim may have been granted since a scan in the background cached its lock's holders.
  std::map<std::string, Revision> holders_now;
  uint32_t units = kReadUnitsPerTurn;
  const bool still_waits = coordination::is_waiting_for_lock(view, *claim, holders_now, units);
  return still_waits ? context_.ages().of_revision(context_.now(), claim->create).duration : Duration();
}

bool ClaimCensus::run(uint32_t& units) {
  if (context_.keyspace().is_busy() || !scan_) return false;
  const keyspace::KeyspaceView view(context_.keyspace());
  if (!scan_->step(context_.keyspace(), units, [&](const keyspace::KeyValue& key) { count(view, key, units); }))
    return false;
  complete_ = std::exchange(in_scan_, {});
  scan_.reset();
  newest_holders_.clear();
  return true;
}

void ClaimCensus::count(const keyspace::View& view, const keyspace::KeyValue& key, uint32_t& units) {
  const keyspace::Namespace* const space = view.namespaces().of_key(key.key);
  OfNamespace& found = in_scan_[space == nullptr ? std::string(keyspace::kDefaultNamespaceName) : space->name];
  const ByteView name = coordination::name_of(key.key);
  if (coordination::is_listed_group_member(view, key)) return count_name(found.groups, name);
  if (coordination::claim_record_of(view, key.key).kind == coordination::ClaimKind::kElection)
    return count_name(found.elections, name);
  if ((!found.oldest_waiter || key.create < found.oldest_waiter->create) &&
      coordination::is_waiting_for_lock(view, key, newest_holders_, units)) {
    found.oldest_waiter = Waiter{.key = std::string(key.key), .create = key.create};
  }
}

}  // namespace conclave::api
