#include "coordination/work/part_results.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "conclave/v1/queue.pb.h"
#include "coordination/common/recipe.h"
#include "keyspace/common/limits.h"

namespace conclave::coordination {
namespace {

constexpr uint8_t kFormatVersion = 1;
constexpr int kPartResultMax = std::max<int>(v1::EnqueueResult_MAX, v1::DoneResult_MAX);

}  // namespace

std::string part_results_key(LeaseId lease, uint64_t sequence) {
  return fmt::format("enqueued/{:x}/{}", static_cast<uint64_t>(lease.value()),
                     sequence % keyspace::kSessionDedupWindow);
}

std::string encode(const PartResults& record) {
  std::string out;
  ByteWriter writer(out);
  writer.fixed(kFormatVersion);
  writer.varint(record.sequence);
  for (const uint8_t result : record.results) writer.fixed(result);
  return out;
}

bool decode(ByteView bytes, PartResults& out) {
  ByteReader reader(bytes);
  const auto version = reader.fixed<uint8_t>();
  PartResults record{.sequence = reader.varint()};
  while (reader.ok() && !reader.finished()) {
    if (record.results.emplace_back(reader.fixed<uint8_t>()) > kPartResultMax) return false;
  }
  if (!reader.finished() || version != kFormatVersion) return false;
  out = std::move(record);
  return true;
}

bool add_part_results(SessionId session, const PartResults& record, CommandBuilder& command) {
  if (std::ranges::all_of(record.results, [](uint8_t result) { return result == 0; })) return false;
  command.put_record(part_results_key(lease_of(session), record.sequence), encode(record), lease_of(session));
  return true;
}

std::vector<uint8_t> find_part_results(const keyspace::View& view, SessionId session, uint64_t sequence) {
  const keyspace::Record* const record = view.system_record(part_results_key(lease_of(session), sequence));
  PartResults stored;
  if (record == nullptr || !decode(record->value, stored) || stored.sequence != sequence) return {};
  return std::move(stored.results);
}

}  // namespace conclave::coordination
