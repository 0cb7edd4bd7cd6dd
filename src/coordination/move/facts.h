// A fact is what the cluster knows about a pool, a queue, a task or a schedule beyond the users' keys
// (conclave/v1/move.proto). It names no revision and no reading of the clock, so it means the same in another cluster.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "conclave/v1/move.pb.h"
#include "coordination/common/command_builder.h"
#include "coordination/inspection/inspection_call.h"
#include "coordination/move/owned_scan.h"
#include "coordination/work/queue_records.h"

namespace conclave::coordination {

using Facts = google::protobuf::RepeatedPtrField<v1::Fact>;
inline constexpr size_t kFactsPerPageMax = OwnedScan::kEntriesPerStep;

// Returns the ranges that hold facts, in the order in which those must be stored.
[[nodiscard]] std::vector<keyspace::OwnedRange> fact_ranges_of(const keyspace::Namespace& space);
// Returns nullopt if the entry has ceased to apply, or if its fact changes as time passes.
[[nodiscard]] std::optional<v1::Fact> lasting_fact_of(const keyspace::View& view, const OwnedScan::Entry& entry);
// Returns what a task that exists has beside its value and its delay.
[[nodiscard]] std::vector<v1::Fact> facts_of_task(const keyspace::View& view, const TaskName& name);
// Returns how the finished tasks of an awaited name or prefix have ended.
[[nodiscard]] std::vector<v1::Fact> facts_of_awaited(const keyspace::View& view, ByteView awaited);
// Adds the next page of the scan. Returns false while a server that has just started still reads its timers.
[[nodiscard]] bool read_facts(InspectionHost& host, OwnedScan& scan, Facts& page);
// Adds the operations that store the fact. Returns what is wrong with it, or an empty string.
[[nodiscard]] std::string_view add_fact(InspectionHost& host, const v1::Fact& fact, CommandBuilder& command);

}  // namespace conclave::coordination
