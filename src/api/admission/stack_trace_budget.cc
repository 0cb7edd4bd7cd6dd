#include "api/admission/stack_trace_budget.h"

#include <algorithm>
#include <cstdint>
#include <iterator>

namespace conclave::api {
namespace {

// The shipped alerts warn at this share of a quota.
constexpr double kQuotaWarningShare = 0.8;
constexpr double kStackTracesShare = 1.0 / 16;
// The prefix of the record's key, and the fields around the text.
constexpr size_t kStackTraceFramingBytes = 16;

bool stack_trace_fits(uint64_t quota, const keyspace::Usage& used, const keyspace::Usage& pending, int64_t bytes) {
  if (quota == 0) return true;
  const auto is_within = [&](int64_t stored, double share) {
    return static_cast<double>(stored + pending.outputs.stack_traces + bytes) <= static_cast<double>(quota) * share;
  };
  return is_within(used.stored_bytes, kQuotaWarningShare) && is_within(used.outputs.stack_traces, kStackTracesShare);
}

}  // namespace

bool StackTraceBudget::admit(const keyspace::Keyspace& keyspace, const Trace& trace) {
  const auto bytes = static_cast<int64_t>(trace.queue.size() + trace.name_bytes + trace.text_bytes +
                                          kStackTraceFramingBytes + keyspace::kRecordOverheadBytes);
  const keyspace::Usage growth{.stored_bytes = bytes, .outputs = {.stack_traces = bytes}};
  const keyspace::Usage used{.stored_bytes = static_cast<int64_t>(live_bytes(keyspace)),
                             .outputs = keyspace.tables().task_outputs().total()};
  if (!stack_trace_fits(alarms_.quota_bytes(), used, alarms_.account()->pending, bytes)) return false;
  if (const keyspace::Namespace* const space = keyspace.namespaces().of_name(trace.queue)) {
    Account& account = *accounts_.of(space->id);
    RateLimit& rate = account.line(WriteKind::kOrdinary).rate;
    RateLimit paid = rate;
    paid.pay(accounts_.now(), trace.text_bytes);
    // It must leave no debt, for which the namespace's other writes would wait or be refused.
    if (paid.opens_at() > accounts_.now() ||
        !stack_trace_fits(space->limit(keyspace::Limit::kStoredBytes), space->usage, account.pending, bytes)) {
      return false;
    }
    rate = paid;
    planned_.growth.emplace_back(accounts_.of(space->id), growth);
  }
  planned_.growth.emplace_back(alarms_.account(), growth);
  return true;
}

void StackTraceBudget::add_growth_to(Charge& command) {
  std::ranges::move(planned_.growth, std::back_inserter(command.growth));
  planned_.growth.clear();
}

}  // namespace conclave::api
