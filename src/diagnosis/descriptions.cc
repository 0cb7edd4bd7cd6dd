#include "diagnosis/descriptions.h"

#include <algorithm>

#include <fmt/format.h>

#include "base/claim_name.h"
#include "base/to_text.h"
#include "text/plural.h"
#include "text/quoting.h"
#include "text/short_duration.h"

namespace conclave::diagnosis {
namespace {

// A shell ends an argument at a zero byte, so the command would delete another key.
std::string how_to_delete(const v1::LockClaim& claim) {
  const std::string& key = claim.raw_key().empty() ? claim.key() : claim.raw_key();
  if (key.contains('\0') || key.size() > kShortTextBytesMax)
    return "delete it through /v3/kv/deleterange, because its name cannot be typed";
  return fmt::format("`conclave kv del {}`", quote_final_argument(key));
}

std::string describe_key_in_line(const v1::LockClaim& claim) {
  const std::string key = to_short_text(claim.key());
  if (!claim.is_moved()) return fmt::format("the key '{}', which is not a claim", key);
  return fmt::format("the claim '{}', which {}", key,
                     claim.lease() == 0 ? "has lost its lease and never expires" : "has moved to another lease");
}

}  // namespace

bool is_foreign(const v1::LockClaim& claim) {
  return !claim.key().empty() && !claim.is_delayed() && !is_named_after_lease(claim.key(), LeaseId(claim.lease()));
}

bool is_resumed_leader(const v1::LockClaim& claim) {
  return is_foreign(claim) && claim.lease() != 0 && claim.is_moved();
}

bool is_decimal_claim(const v1::LockClaim& claim) {
  return is_foreign(claim) && is_named_after_lease_in_decimal(claim.key(), LeaseId(claim.lease()));
}

std::string describe_foreign_key(const std::string& name, const v1::LockClaim& owner) {
  return fmt::format("'{}' is blocked by {}", name, describe_key_in_line(owner));
}

std::string advice_on_foreign_key(const v1::LockClaim& owner) {
  if (owner.is_moved()) {
    return fmt::format(
        "The key may be data: then save its value, delete it, and put it again. Or an etcd client may still hold it. "
        "Once that client has stopped: {}.",
        how_to_delete(owner));
  }
  return fmt::format(
      "It has a lease, and is a group's member, data, or a claim of another recipe. Give the lock or election a name "
      "of its own, or "
      "keep such keys one level deeper. If nothing needs the key: {}.{}",
      how_to_delete(owner),
      is_decimal_claim(owner) ? " If it is a leader of npm's etcd3, `locks break --now` removes it." : "");
}

std::string describe_claim_client(const v1::LockClaim& claim) {
  if (is_foreign(claim)) return describe_key_in_line(claim);
  if (claim.is_delayed()) return "an expired session, until its lock delay has passed";
  if (!claim.description().empty()) return claim.description();
  return fmt::format("{} {:x}", claim.is_session() ? "session" : "an etcd client with lease",
                     static_cast<uint64_t>(claim.lease()));
}

std::string describe_workers_without_permission(const std::string& queue, int64_t workers) {
  return fmt::format("the queue '{}' has {} without the permission to work on it", queue,
                     format_count(workers, "worker"));
}

std::string describe_trouble(Trouble trouble, const std::string& name, const std::string& worker, int64_t count,
                             const std::string& last) {
  if (trouble == Trouble::kKeepsItems) {
    return fmt::format("the worker {} of the pool '{}' has not given back {} for more than a minute, such as '{}'",
                       worker, name, format_count(count, "recalled item"), last);
  }
  const bool is_queue = trouble == Trouble::kFailsTasks;
  return fmt::format("the worker {} of the {} '{}' is set aside: it has failed {} in a row, the last one {}'{}'",
                     worker, is_queue ? "queue" : "pool", name, format_count(count, is_queue ? "attempt" : "item"),
                     is_queue ? "at " : "", last);
}

std::string describe_unserved(v1::Unserved why) {
  switch (why) {
    case v1::NO_WORKERS:
      return "no worker serves the pool";
    case v1::NO_ROOM:
      return "all workers are full or unavailable";
    case v1::DELAYED:
      return "waiting for the pool's delay";
    case v1::KEPT:
      return "reserved for a worker that may return";
    case v1::HELD_BACK:
      return "held back after three failures in a row";
    case v1::OWNER_AWAY:
      return "the worker has lost its connection";
    case v1::START_WAIT:
      return "waiting for more workers";
    case v1::NOT_SERVABLE:
      return "invalid name, or too many items";
    default:
      return "being assigned";
  }
}

std::string describe_item(const v1::PoolItem& item) {
  if (item.why() == v1::OWNER_AWAY) return describe_unserved(item.why());
  std::string state = item.worker().empty() ? describe_unserved(item.why()) : "owned";
  if (!item.offered_to().empty()) state = "being prepared by " + item.offered_to();
  if (!item.next().empty()) state = item.next() == "-" ? "recalled" : "moving to " + item.next();
  return item.late() ? state + ", for more than a minute" : state;
}

const char* describe_worker(const v1::PoolDescription& pool, const v1::WorkerDescription& worker) {
  if (worker.is_away()) return "away";
  if (worker.has_left()) return "left";
  if (std::ranges::count(pool.set_aside(), worker.session(), &v1::WorkerTrouble::session) > 0) return "set aside";
  if (worker.lacks_permission()) return "no permission";
  if (worker.is_drained()) return "drained";
  return worker.probation_ms() > 0 ? "on probation" : "serving";
}

std::string describe_failing_queue(std::string_view queue, int64_t failing_for_ms) {
  return fmt::format("nearly all attempts in the queue '{}' have failed for {}", queue,
                     format_short_duration(failing_for_ms));
}

}  // namespace conclave::diagnosis
