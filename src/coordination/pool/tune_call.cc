// Implements Pools.Tune, which sets the weights of items and the pace of rebalancing.
#include <set>

#include <fmt/format.h>

#include "coordination/common/command_builder.h"
#include "coordination/pool/pool_call.h"
#include "coordination/pool/pool_calls.h"
#include "coordination/work/balance_records.h"

namespace conclave::coordination {
namespace {

class TunePoolCall final : public PoolCall<v1::TunePool> {
 public:
  using PoolCall::PoolCall;

 protected:
  bool validate_request() override {
    if (!check(request().moves_per_minute() <= kMovesPerMinuteMax, "the pace is at most 100,000 moves per minute") ||
        !check(request().weights().size() <= int{kWeightedItemsMax}, "one call sets at most 1,000 weights")) {
      return false;
    }
    std::set<std::string_view> items;
    return std::ranges::all_of(request().weights(), [&](const v1::ItemWeight& each) {
      const std::string& item = each.item();
      return check(is_item_name(item) && !item.contains('/'),
                   "an item's name has 1 to 512 bytes of UTF-8, without slashes") &&
             check(each.weight() >= 1 && each.weight() <= kItemWeightMax,
                   fmt::format("the weight of {} must be between 1 and 1,000,000", item)) &&
             check(items.insert(item).second, fmt::format("the item {} is named twice", item));
    });
  }

  bool run_pool_step(uint32_t& /*units*/, const v1::PoolSettings& settings) override {
    if (settings.ends()) {
      fail_as_deleted();
    } else {
      store();
    }
    return true;
  }
  void done() override { answer(v1::PoolTuned().SerializeAsString()); }

 private:
  struct Changes {
    CommandBuilder command;
    size_t added = 0;  // items whose weight was 1
    size_t removed = 0;
    size_t all = 0;
  };

  void store() {
    const keyspace::KeyspaceView state = view();
    Changes changes;
    // A pool that is being deleted erases its records, and must not gain one behind that.
    const std::optional<keyspace::KeyValue> declared = state.get(pool_key(pool()));
    changes.command.if_mod_revision(pool_key(pool()), declared ? declared->mod : Revision());
    for (const v1::ItemWeight& each : request().weights()) {
      if (!add_weight(state, each, changes)) return;
    }
    if (changes.added > changes.removed && count_weights(state) + changes.added - changes.removed > kWeightedItemsMax) {
      fail(native_error(keyspace::GrpcCode::kFailedPrecondition, reason::kTooManyWeights,
                        fmt::format("at most 1,000 items of {} can have a weight other than 1", pool())));
      return;
    }
    const BalanceRecord before = balance_of(state, pool());
    const BalanceRecord balance =
        request().has_moves_per_minute() ? BalanceRecord{request().moves_per_minute()} : before;
    if (changes.added > 0 || balance != before) {
      const std::string key = balance_record_key(pool());
      changes.command.if_record_written_at(key, written_at(state, key)).put_record(key, encode(balance), {});
      ++changes.all;
    }
    // Workers may report the same weights again and again, which should cost no writes.
    changes.all == 0 ? done() : write_command(changes.command.build());
  }

  // Returns false if it has ended the call.
  [[nodiscard]] bool add_weight(const keyspace::View& state, const v1::ItemWeight& wanted, Changes& changes) {
    const uint32_t before = weight_of(state, pool(), wanted.item());
    const Revision created = item_created_at(state, pool(), wanted.item());
    if (created == Revision()) {
      fail(native_error(keyspace::GrpcCode::kNotFound, reason::kNoItem,
                        fmt::format("{} has no item {}", pool(), wanted.item())));
      return false;
    }
    if (wanted.weight() == before) return true;
    const std::string key = weight_record_key(pool(), wanted.item());
    changes.command.if_create_revision(item_key(pool(), wanted.item()), created)
        .if_record_written_at(key, written_at(state, key));
    if (wanted.weight() == 1) {
      changes.command.erase_record(key);
      ++changes.removed;
    } else {
      changes.command.put_record(key, encode(WeightRecord{.weight = wanted.weight(), .created = created}), {});
    }
    if (before == 1) ++changes.added;
    ++changes.all;
    return true;
  }

  [[nodiscard]] size_t count_weights(const keyspace::View& state) const {
    const std::string prefix = weight_record_key(pool(), {});
    size_t count = 0;
    state.scan_records(prefix, {}, SIZE_MAX, [&](ByteView key, const keyspace::Record& /*record*/) {
      if (weight_of(state, pool(), key.substr(prefix.size())) != 1) ++count;
      return true;
    });
    return count;
  }
};

}  // namespace

constinit const InspectionFactory kTunePool = make_inspection<TunePoolCall>;

}  // namespace conclave::coordination
