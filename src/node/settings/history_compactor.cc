#include "node/settings/history_compactor.h"

#include <optional>
#include <string>

#include "base/mark.h"

namespace conclave::node {

namespace {

// History takes minutes to reach its budget, so checking once a second is enough.
constexpr Duration kHistoryCheckInterval = std::chrono::seconds(1);

}  // namespace

HistoryCompactor::HistoryCompactor(ReplicaContext& context, RaftDriver& driver, const AppliedState& state)
    : context_(context),
      driver_(driver),
      state_(state),
      options_(context.options),
      raft_(driver.raft()),
      budget_(options_.history) {}

Instant HistoryCompactor::next_deadline() const {
  return driver_.is_leader() ? last_check_at_ + kHistoryCheckInterval : kNever;
}

void HistoryCompactor::compact_if_due(Instant now) {
  const Term term = raft_.term();
  if (!driver_.is_leader() || now < last_check_at_ + kHistoryCheckInterval) return;
  last_check_at_ = now;
  if (!state_.is_ready_to_lead() || state_.keyspace().is_busy()) return;
  const std::optional<Revision> revision = budget_.revision_to_compact(now, state_.keyspace());
  if (!revision) return;
  REACHED(history_compacted);
  std::string body;
  ByteWriter writer(body);
  writer.fixed<uint8_t>(0x08);  // CompactionRequest.revision
  writer.varint(static_cast<uint64_t>(revision->value()));
  const SharedBytes command = keyspace::encode_command({.kind = keyspace::CommandKind::kCompact, .term = term}, body);
  if (!driver_.propose_command(now, command)) return;  // a later check retries
  ++context_.counters.compactions_proposed;
}

}  // namespace conclave::node
