#include "coordination/pool/pool_upkeep.h"

#include "base/mark.h"
#include "coordination/common/timer_record.h"
#include "coordination/work/balance_records.h"
#include "coordination/work/declaration.h"
#include "coordination/work/failure_streak.h"
#include "coordination/work/item_errors.h"

namespace conclave::coordination {
namespace {

// Most workers have a name that is never used again, so their drains must not be kept for ever.
constexpr Duration kDrainMemory = std::chrono::days(1);
constexpr std::string_view kDrainMarkValue = "\1";
constexpr size_t kUpkeepRecordsPerCommandMax = 128;

std::string drain_mark_key(const WorkerName& name) {
  return part_record_key(kDrainMarkPrefix, name.pool, name.worker);
}

std::string drain_timer_key(const WorkerName& name) {
  return part_record_key(kDrainTimerPrefix, name.pool, name.worker);
}

}  // namespace

bool is_drain_remembered(const keyspace::View& view, const WorkerName& name) {
  return view.system_record(drain_mark_key(name)) != nullptr || view.system_record(drain_timer_key(name)) != nullptr;
}

std::vector<std::string> remembered_drains(const keyspace::View& view, ByteView pool) {
  std::vector<std::string> workers;
  for (const std::string_view kind : {kDrainMarkPrefix, kDrainTimerPrefix}) {
    const std::string prefix = part_record_key(kind, pool, {});
    view.scan_records(prefix, {}, SIZE_MAX, [&](ByteView key, const keyspace::Record& /*record*/) {
      workers.emplace_back(key.substr(prefix.size()));
      return true;
    });
  }
  return workers;
}

std::optional<WorkerName> parse_drain_record_key(ByteView key) {
  for (const std::string_view kind : {kDrainMarkPrefix, kDrainTimerPrefix}) {
    if (const auto name = parse_part_record_key(kind, key)) return WorkerName{.pool = name->pool, .worker = name->item};
  }
  return std::nullopt;
}

void add_drain_mark(const keyspace::View& view, const WorkerName& name, bool is_drained, CommandBuilder& command) {
  const std::string mark = drain_mark_key(name);
  const std::string timer = drain_timer_key(name);
  const LogIndex mark_at = written_at(view, mark);
  const LogIndex timer_at = written_at(view, timer);
  command.if_record_written_at(mark, mark_at).if_record_written_at(timer, timer_at);
  if (timer_at != LogIndex()) command.erase_record(timer);
  if (is_drained && mark_at == LogIndex()) command.put_record(mark, kDrainMarkValue, {});
  if (!is_drained && mark_at != LogIndex()) command.erase_record(mark);
}

// Nobody acts at the moment when a session ends, so the mark stands in for the timer until this is done.
bool add_timers_of_absent_drains(const keyspace::View& view, ByteView pool, CommandBuilder& command) {
  const std::string prefix = drain_mark_key({.pool = pool, .worker = {}});
  size_t count = 0;
  view.scan_records(prefix, {}, SIZE_MAX, [&](ByteView mark, const keyspace::Record& record) {
    const WorkerName name{.pool = pool, .worker = mark.substr(prefix.size())};
    const std::string worker = worker_record_key(name.pool, name.worker);
    if (view.system_record(worker) != nullptr) return true;
    REACHED(pool_drained_worker_absent);
    command.if_record_written_at(mark, record.last_write_index)
        .if_record_written_at(worker, LogIndex())
        .erase_record(mark)
        .put_record(drain_timer_key(name), encode(TimerRecord{.time = kDrainMemory}), {});
    return ++count < kUpkeepRecordsPerCommandMax;
  });
  return count > 0;
}

bool add_erasures_of_weights(const keyspace::View& view, ByteView pool, const std::set<std::string, std::less<>>& items,
                             CommandBuilder& command) {
  size_t count = 0;
  for (auto item = items.begin(); item != items.end() && count < kUpkeepRecordsPerCommandMax; ++item, ++count) {
    REACHED(pool_weight_ended);
    const std::string key = weight_record_key(pool, *item);
    // An item of the same name may have been created and given a weight in the meantime.
    command.if_record_written_at(key, written_at(view, key)).erase_record(key);
  }
  return count > 0;
}

// The worker's answer may have recalled the item meanwhile, and it then needs what it has prepared.
bool add_erasures_of_offers(const keyspace::View& view, ByteView pool,
                            const std::map<std::string, std::string, std::less<>>& errors_by_item,
                            CommandBuilder& command) {
  size_t count = 0;
  for (const auto& [item, error] : errors_by_item) {
    if (count++ == kUpkeepRecordsPerCommandMax) break;
    const std::string key = offer_record_key(pool, item);
    const std::optional<keyspace::KeyValue> owner = find_owner(view, pool, item);
    command.if_record_written_at(key, written_at(view, key))
        .if_mod_revision(ownership_key(pool, item), owner ? owner->mod : Revision())
        .erase_record(key);
    if (!error.empty()) add_item_error(view, pool, item, error, command);
  }
  return count > 0;
}

bool add_erasures_of_pool(const keyspace::View& view, ByteView pool, CommandBuilder& command) {
  size_t left = kUpkeepRecordsPerCommandMax;
  const auto erase = [&](ByteView key, const keyspace::Record& /*record*/) {
    command.erase_record(key);
    return --left > 0;
  };
  for (const std::string_view kind : {kLossTimerPrefix, kDrainMarkPrefix, kDrainTimerPrefix, kWeightRecordPrefix,
                                      kFailingRecordPrefix, kItemErrorTimerPrefix, kOfferRecordPrefix}) {
    view.scan_records(part_record_key(kind, pool, {}), {}, left, erase);
    if (left == 0) return false;
  }
  if (const std::string balance = balance_record_key(pool); view.system_record(balance) != nullptr)
    command.erase_record(balance);
  add_declaration_erasure(view, pool, command);
  return true;
}

}  // namespace conclave::coordination
