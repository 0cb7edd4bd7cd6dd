#include "sim/raft/raft_history.h"

#include <algorithm>
#include <map>
#include <tuple>
#include <utility>

#include <fmt/format.h>

namespace conclave::sim {
namespace {

std::string name_of(const Operation& operation) {
  return fmt::format("{} {} of client {}", operation.is_read ? "read" : "write", operation.command.sequence,
                     operation.command.client);
}

// Checks that no operation is ordered before one that had already returned when it was called.
std::string check_real_time_order(const std::vector<Operation>& operations, const HistoryOptions& options) {
  std::vector<const Operation*> by_call;
  for (const Operation& each : operations) {
    if (each.outcome == Outcome::kDone && (!each.is_read || options.checks_read_freshness)) by_call.push_back(&each);
  }
  std::vector<const Operation*> by_return = by_call;
  // Break ties by address, which is the order in `operations`.
  std::ranges::sort(by_call, {}, [](const Operation* each) { return std::pair(each->called_at, each); });
  std::ranges::sort(by_return, {}, [](const Operation* each) { return std::pair(each->returned_at, each); });
  size_t over = 0;
  const Operation* highest = nullptr;
  for (const Operation* each : by_call) {
    for (; over < by_return.size() && by_return[over]->returned_at < each->called_at; ++over) {
      if (highest == nullptr || by_return[over]->index > highest->index) highest = by_return[over];
    }
    if (highest == nullptr) continue;
    // A write must have a strictly higher index, while a read may have the same one.
    const bool behind = each->is_read ? each->index < highest->index : each->index <= highest->index;
    if (behind) {
      return fmt::format("{} is ordered at index {}, but {}, which had returned before it was called, is ordered at {}",
                         name_of(*each), each->index, name_of(*highest), highest->index);
    }
  }
  return {};
}

}  // namespace

std::string check_linearizability(const std::vector<Operation>& operations, const std::vector<Entry>& committed,
                                  const HistoryOptions& options) {
  using CommandId = std::pair<uint32_t, uint64_t>;
  std::vector<const Operation*> done;
  std::map<CommandId, const Operation*> writes;
  for (const Operation& each : operations) {
    if (!each.is_read) {
      const bool first = writes.emplace(CommandId{each.command.client, each.command.sequence}, &each).second;
      if (!first) return fmt::format("{} was called twice", name_of(each));
    }
    if (each.outcome == Outcome::kDone) done.push_back(&each);
  }
  // A write sorts before the reads at the same index.
  std::ranges::sort(done, {}, [](const Operation* each) { return std::tuple(each->index, each->is_read, each); });
  RegisterMachine machine;
  size_t at = 0;
  std::map<CommandId, LogIndex> effects;
  const auto judge_reads = [&]() -> std::string {
    for (; at < done.size() && done[at]->index == machine.applied(); ++at) {
      const Operation& each = *done[at];
      if (!each.is_read) return fmt::format("{} claims index {}, which is not its own", name_of(each), each.index);
      if (machine.value(each.command.register_index) != each.value) {
        return fmt::format("{} at index {} gave {} of register {}, which held {}", name_of(each), each.index,
                           each.value, each.command.register_index, machine.value(each.command.register_index));
      }
    }
    return {};
  };
  if (std::string wrong = judge_reads(); !wrong.empty()) return wrong;
  for (const Entry& entry : committed) {
    const ApplyResult result = machine.apply(entry);
    const Result<Command> command =
        entry.type == EntryType::kCommand ? decode_command(entry.payload.view()) : fail(ErrorCode::kMalformed, "none");
    if (command && result.took_effect) {
      const CommandId id{command->client, command->sequence};
      if (const auto [known, first] = effects.emplace(id, entry.index); !first) {
        return fmt::format("command {} of client {} took effect at {} and at {}", id.second, id.first, known->second,
                           entry.index);
      }
      if (const auto write = writes.find(id); write != writes.end()) {
        if (!(write->second->command == *command)) {
          return fmt::format("{} took effect as another command", name_of(*write->second));
        }
        if (write->second->outcome == Outcome::kRefused) {
          return fmt::format("{} was definitely rejected, and took effect at {}", name_of(*write->second), entry.index);
        }
      }
    }
    if (at < done.size() && done[at]->index == entry.index && !done[at]->is_read) {
      const Operation& write = *done[at++];
      if (!command || !(*command == write.command)) {
        return fmt::format("{} was answered with index {}, which holds another entry", name_of(write), entry.index);
      }
      if (!(result == write.result) || !result.took_effect) {
        return fmt::format("{} was answered with another result than index {} has", name_of(write), entry.index);
      }
    }
    if (std::string wrong = judge_reads(); !wrong.empty()) return wrong;
  }
  if (at < done.size()) {
    return fmt::format("{} was answered with index {}, but only {} are committed", name_of(*done[at]), done[at]->index,
                       committed.size());
  }
  return check_real_time_order(operations, options);
}

}  // namespace conclave::sim
