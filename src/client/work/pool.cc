// Implements the administration of pools.
#include "conclave/pool.h"

#include <algorithm>
#include <map>
#include <utility>

#include <fmt/format.h>

#include "base/key_layout.h"
#include "client/core/limits.h"
#include "client/session/unary.h"
#include "client/work/worker_troubles.h"
#include "conclave/client.h"
#include "conclave/v1/methods.h"
#include "conclave/v1/pool.pb.h"

namespace conclave::client {
namespace {

// The number of shards created per transaction.
constexpr uint32_t kShardsPerTransaction = 100;

// A time that is too long stays so, and the server refuses it.
uint32_t in_bounds(std::chrono::milliseconds time) {
  return static_cast<uint32_t>(std::min<int64_t>(time.count(), UINT32_MAX));
}

PoolDescription description_of(const v1::PoolDescription& pool) {
  PoolDescription out{.name = pool.name(),
                      .ends = pool.settings().ends(),
                      .delay = std::chrono::milliseconds(pool.settings().delay_ms()),
                      .rejoin = std::chrono::milliseconds(pool.settings().rejoin_ms()),
                      .items = pool.items(),
                      .asked_back = pool.asked_back(),
                      .set_aside = troubles_of(pool.set_aside()),
                      .late = troubles_of(pool.late()),
                      .moves_per_minute = pool.moves_per_minute(),
                      .weighted_items = pool.weighted_items(),
                      .prepare_timeout = std::chrono::milliseconds(pool.settings().prepare_ms()),
                      .start_wait = std::chrono::milliseconds(pool.settings().start_wait_ms()),
                      .offered = pool.offered()};
  for (const v1::UnservedCount& count : pool.unserved()) {
    out.unserved.emplace_back(v1::Unserved_Name(count.why()), count.items());
  }
  for (const v1::WorkerDescription& worker : pool.workers()) {
    out.workers.push_back({.name = worker.name(),
                           .session = worker.session(),
                           .items = worker.items(),
                           .asked_back = worker.asked_back(),
                           .capacity = worker.capacity(),
                           .weight = worker.weight(),
                           .is_drained = worker.is_drained(),
                           .has_left = worker.has_left(),
                           .lacks_permission = worker.lacks_permission(),
                           .load = worker.load(),
                           .is_away = worker.is_away(),
                           .probation = std::chrono::milliseconds(worker.probation_ms())});
  }
  return out;
}

}  // namespace

std::string owner_key(const std::string& pool, const std::string& item) {
  return fmt::format("{}{}/{}", kOwnershipKeyPrefix, pool, item);
}

namespace {

// The pool has been declared by now, so the call as a whole has had an effect.
Error with_missing_shards(Error error) {
  if (error.kind == ErrorKind::kNotApplied) error.kind = ErrorKind::kOutcomeUnknown;
  error.message =
      "the pool exists, but shards are missing until it is created again. The last step failed: " + error.message;
  return error;
}

// Shards 0 and 00 would be two items with two owners, so the first shard fixes the least length of all names.
// Returns that length.
std::expected<size_t, Error> create_first_shard(Client& client, const std::string& pool, size_t digits) {
  Transaction look;
  Transaction make;
  for (size_t length = 1; length <= fmt::formatted_size("{}", limits::kShardsMax - 1); ++length) {
    look.reads.push_back(pool + '/' + std::string(length, '0'));
    make.when.push_back({.key = look.reads.back(), .create_revision = 0});
  }
  const std::string& own = look.reads[digits - 1];
  make.puts.push_back({.key = own});
  while (true) {
    const auto seen = client.kv().commit(look);
    if (!seen) return std::unexpected(with_missing_shards(seen.error()));
    if (seen->read[digits - 1]) return digits;
    for (size_t i = 0; i < look.reads.size(); ++i) {
      if (seen->read[i]) return i + 1;
    }
    if (const auto made = client.kv().commit(make); !made) return std::unexpected(with_missing_shards(made.error()));
  }
}

std::expected<std::vector<PoolItemStanding>, Error> list_items(Io& io, v1::ListItems request) {
  std::vector<PoolItemStanding> out;
  const auto history = std::make_shared<ClusterPin>();
  while (true) {
    const auto page = read_within(history, io, rpc::pools::kItems, request);
    if (!page) return std::unexpected(page.error());
    for (const v1::PoolItem& item : page->items()) {
      out.push_back({.name = item.item(),
                     .worker = item.worker(),
                     .reason = item.why() != v1::SERVED ? v1::Unserved_Name(item.why()) : "",
                     .next = item.next(),
                     .token = item.token(),
                     .left = std::chrono::milliseconds(item.for_ms()),
                     .is_late = item.late(),
                     .weight = std::max<uint32_t>(item.weight(), 1),
                     .error = item.error(),
                     .offered_to = item.offered_to()});
    }
    if (!page->more() || page->items().empty()) return out;
    request.set_after(out.back().name);
  }
}

std::expected<void, Error> tune(Io& io, const v1::TunePool& request) {
  const auto tuned = call_unary(io, rpc::pools::kTune, request, UnaryCaller::RetryPolicy::kIdempotentWrite);
  if (!tuned) return std::unexpected(tuned.error());
  return {};
}

}  // namespace

std::expected<bool, Error> Client::create_pool(const std::string& pool, const PoolOptions& options) {
  if (options.shards > limits::kShardsMax || options.delay.count() < 0 || options.rejoin.count() < 0 ||
      options.prepare_timeout.count() < 0 || options.start_wait.count() < 0) {
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidRequest,
                                 "a pool may have at most 100,000 items, and its delays must not be negative"});
  }
  v1::CreatePool request;
  request.set_name(pool);
  request.mutable_settings()->set_delay_ms(in_bounds(options.delay));
  request.mutable_settings()->set_rejoin_ms(in_bounds(options.rejoin));
  request.mutable_settings()->set_prepare_ms(in_bounds(options.prepare_timeout));
  request.mutable_settings()->set_start_wait_ms(in_bounds(options.start_wait));
  const auto created = call_unary(*io_, rpc::pools::kCreate, request, UnaryCaller::RetryPolicy::kIdempotentWrite);
  if (!created) return std::unexpected(created.error());
  size_t digits = fmt::formatted_size("{}", std::max(options.shards, 1U) - 1);
  if (options.shards > 0) {
    const auto length = create_first_shard(*this, pool, digits);
    if (!length) return std::unexpected(length.error());
    digits = *length;
  }
  for (uint32_t first = 0; first < options.shards;) {
    const uint32_t last = std::min(first + kShardsPerTransaction, options.shards);
    Transaction look;
    for (uint32_t shard = first; shard < last; ++shard) {
      look.reads.push_back(fmt::format("{}/{:0{}}", pool, shard, digits));
    }
    const auto seen = kv().commit(look);
    if (!seen) return std::unexpected(with_missing_shards(seen.error()));
    Transaction make;
    for (size_t i = 0; i < look.reads.size(); ++i) {
      if (seen->read[i]) continue;
      make.when.push_back({.key = look.reads[i], .create_revision = 0});
      make.puts.push_back({.key = look.reads[i]});
    }
    if (!make.puts.empty()) {
      const auto made = kv().commit(make);
      if (!made) return std::unexpected(with_missing_shards(made.error()));
      if (!made->succeeded) continue;  // Another client is creating the same shards.
    }
    first = last;
  }
  return !created->existed();
}

std::expected<PoolDescription, Error> Client::update_pool(const std::string& pool, const PoolChanges& changes) {
  for (const auto& [name, time] :
       {std::pair("delay", changes.delay), std::pair("rejoin", changes.rejoin),
        std::pair("prepare_timeout", changes.prepare_timeout), std::pair("start_wait", changes.start_wait)}) {
    if (time && time->count() < 0) {
      return std::unexpected(
          Error{ErrorKind::kRejected, reason::kInvalidRequest, fmt::format("{} must not be negative", name)});
    }
  }
  v1::UpdatePool request;
  request.set_name(pool);
  if (changes.delay) request.set_delay_ms(in_bounds(*changes.delay));
  if (changes.rejoin) request.set_rejoin_ms(in_bounds(*changes.rejoin));
  if (changes.prepare_timeout) request.set_prepare_ms(in_bounds(*changes.prepare_timeout));
  if (changes.start_wait) request.set_start_wait_ms(in_bounds(*changes.start_wait));
  const auto updated = call_unary(*io_, rpc::pools::kUpdate, request, UnaryCaller::RetryPolicy::kIdempotentWrite);
  if (!updated) return std::unexpected(updated.error());
  v1::PoolDescription described;
  described.set_name(pool);
  *described.mutable_settings() = updated->settings();
  return description_of(described);
}

std::expected<void, Error> Client::delete_pool(const std::string& pool) {
  v1::DeletePool request;
  request.set_name(pool);
  const auto done = call_unary(*io_, rpc::pools::kDelete, request, UnaryCaller::RetryPolicy::kIdempotentWrite);
  if (!done) return std::unexpected(done.error());
  return {};
}

std::expected<PoolDescription, Error> Client::describe_pool(const std::string& pool) {
  v1::DescribePool request;
  request.set_name(pool);
  const auto describe_response =
      call_unary(*io_, rpc::pools::kDescribe, request, UnaryCaller::RetryPolicy::kIdempotent);
  if (!describe_response) return std::unexpected(describe_response.error());
  return description_of(*describe_response);
}

std::expected<std::vector<PoolDescription>, Error> Client::list_pools() {
  std::vector<PoolDescription> out;
  v1::ListPools request;
  const auto history = std::make_shared<ClusterPin>();
  while (true) {
    const auto page = read_within(history, *io_, rpc::pools::kList, request);
    if (!page) return std::unexpected(page.error());
    for (const v1::PoolDescription& pool : page->pools()) out.push_back(description_of(pool));
    if (!page->more() || page->pools().empty()) return out;
    request.set_after(out.back().name);
  }
}

std::expected<std::vector<PoolItemStanding>, Error> Client::pool_items(const std::string& pool, bool unsettled) {
  v1::ListItems request;
  request.set_pool(pool);
  request.set_unsettled(unsettled);
  return list_items(*io_, std::move(request));
}

std::expected<std::map<std::string, uint32_t>, Error> Client::item_weights(const std::string& pool) {
  v1::ListItems request;
  request.set_pool(pool);
  request.set_weighted(true);
  const auto items = list_items(*io_, std::move(request));
  if (!items) return std::unexpected(items.error());
  std::map<std::string, uint32_t> weights;
  for (const PoolItemStanding& item : *items) weights[item.name] = item.weight;
  return weights;
}

std::expected<void, Error> Client::set_item_weights(const std::string& pool,
                                                    const std::map<std::string, uint32_t>& weights) {
  v1::TunePool request;
  request.set_pool(pool);
  for (const auto& [item, weight] : weights) {
    v1::ItemWeight& added = *request.add_weights();
    added.set_item(item);
    added.set_weight(weight);
  }
  return tune(*io_, request);
}

std::expected<void, Error> Client::set_pool_pace(const std::string& pool, uint32_t moves_per_minute) {
  v1::TunePool request;
  request.set_pool(pool);
  request.set_moves_per_minute(moves_per_minute);
  return tune(*io_, request);
}

std::expected<std::string, Error> Client::move_item(const std::string& pool, const std::string& item,
                                                    const std::string& to) {
  v1::MoveItem request;
  request.set_pool(pool);
  request.set_item(item);
  request.set_to(to);
  const auto moved = call_unary(*io_, rpc::pools::kMove, request, UnaryCaller::RetryPolicy::kNonIdempotent);
  if (!moved) return std::unexpected(moved.error());
  return moved->from();
}

std::expected<int64_t, Error> Client::retry_items(const std::string& pool, const std::string& item) {
  v1::RetryItems request;
  request.set_pool(pool);
  request.set_item(item);
  const auto retried = call_unary(*io_, rpc::pools::kRetry, request, UnaryCaller::RetryPolicy::kNonIdempotent);
  if (!retried) return std::unexpected(retried.error());
  return retried->items();
}

std::expected<int64_t, Error> Client::drain_worker(const std::string& pool, const std::string& worker, bool undo) {
  v1::DrainWorker request;
  request.set_pool(pool);
  request.set_worker(worker);
  request.set_undo(undo);
  const auto drained = call_unary(*io_, rpc::pools::kDrain, request, UnaryCaller::RetryPolicy::kIdempotentWrite);
  if (!drained) return std::unexpected(drained.error());
  return drained->items();
}

}  // namespace conclave::client
