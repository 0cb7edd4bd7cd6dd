// Checks that a server admits a write only within the limits of its namespace. A server knows the usage as far as it
// has applied the log, and its own writes in flight. Only what it cannot know may exceed a limit.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "keyspace/tables/namespaces.h"
#include "sim/node/node_check.h"

namespace conclave::sim {

class LimitsCheck final : public NodeCheck::Observer {
 public:
  // A write that succeeded.
  struct Write {
    size_t server = 0;
    uint64_t call = 0;  // grows with the time of sending
    Instant sent_at{};
    Instant answered_at{};
    LogIndex applied_when_sent;
    LogIndex index;
    size_t cost = 0;  // as the write rate counts it, at least
    keyspace::Usage growth;
    // For a transaction that deletes a key as large as the one that it puts: a number that names the deleted key.
    uint64_t traded_key = 0;
  };

  // A `write_rate` of zero is not checked. A restart forgets what was written, so pass zero if there are faults.
  LimitsCheck(NodeCheck& check, std::string name, const keyspace::Usage& limits, uint64_t write_rate);

  void note_write(const Write& write);
  [[nodiscard]] uint64_t scheduled_runs() const { return scheduled_runs_; }

 private:
  void on_command(const NodeCheck::AppliedCommand& command) override;
  void on_event(int64_t, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId, bool) override {}

  // Returns whether the write fitted when its server had applied the log up to `applied`.
  [[nodiscard]] bool fitted_at(const Write& write, LogIndex applied, keyspace::Usage usage) const;
  [[nodiscard]] bool has_fitted(const Write& write) const;
  void check_rate(const Write& write);
  void check_rate_of_schedules(Instant now, size_t bytes);

  NodeCheck& check_;
  const std::string name_;
  const keyspace::Usage limits_;
  const uint64_t write_rate_;
  std::map<LogIndex, keyspace::Usage> usage_from_ = {{LogIndex(), {}}};
  std::map<size_t, std::deque<Write>> recent_writes_;  // by server, in the order of their answers
  std::set<uint64_t> traded_keys_;
  std::deque<std::pair<Instant, size_t>> recent_schedule_commands_;  // with their sizes
  uint64_t scheduled_runs_ = 0;
};

}  // namespace conclave::sim
