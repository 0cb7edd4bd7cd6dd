#include "coordination/work/balance_records.h"

#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

constexpr uint8_t kFormatVersion = 1;

}  // namespace

std::string weight_record_key(ByteView pool, ByteView item) {
  return part_record_key(kWeightRecordPrefix, pool, item);
}

std::string encode(const WeightRecord& record) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kFormatVersion);
  writer.varint(record.weight);
  writer.varint(static_cast<uint64_t>(record.created.value()));
  return out;
}

bool decode(ByteView bytes, WeightRecord& out) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  const uint64_t weight = reader.varint();
  const auto created = static_cast<int64_t>(reader.varint());
  if (!reader.finished() || version != kFormatVersion || weight == 0 || weight > kItemWeightMax || created <= 0)
    return false;
  out = {.weight = static_cast<uint32_t>(weight), .created = Revision(created)};
  return true;
}

Revision item_created_at(const keyspace::View& view, ByteView pool, ByteView item) {
  const std::optional<keyspace::KeyValue> key = view.get(item_key(pool, item));
  return key && !key->lease.is_set() ? key->create : Revision();
}

uint32_t weight_of(const keyspace::View& view, ByteView pool, ByteView item) {
  const keyspace::Record* const found = view.system_record(weight_record_key(pool, item));
  WeightRecord record;
  if (found == nullptr || !decode(found->value, record)) return 1;
  return record.created == item_created_at(view, pool, item) ? record.weight : 1;
}

std::string balance_record_key(ByteView pool) {
  return concat({kBalanceRecordPrefix, pool});
}

std::string encode(const BalanceRecord& record) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kFormatVersion);
  writer.varint(record.moves_per_minute);
  return out;
}

bool decode(ByteView bytes, BalanceRecord& out) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  const uint64_t moves_per_minute = reader.varint();
  if (!reader.finished() || version != kFormatVersion || moves_per_minute > kMovesPerMinuteMax) return false;
  out = {.moves_per_minute = static_cast<uint32_t>(moves_per_minute)};
  return true;
}

BalanceRecord balance_of(const keyspace::View& view, ByteView pool) {
  const keyspace::Record* const found = view.system_record(balance_record_key(pool));
  BalanceRecord record;
  return found != nullptr && decode(found->value, record) ? record : BalanceRecord();
}

}  // namespace conclave::coordination
