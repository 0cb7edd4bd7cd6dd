// Runs the timers (timer_record.h) on a replicated clock of elapsed time, so that a delay is never short and survives
// changes of the leader and restarts (docs/internals/safety.md, rule 11).
//
// A new timer holds only its length, and each server counts that from when it applied the record. Soon afterwards the
// leader *starts* the timer: it replaces the length with the reading of the clock at which the timer is due. Every
// command of the leader also writes the clock's reading, and each server counts on from the last one that it applied.
//
// Namespaces take turns at the leader's commands, timer by timer, and so do the queues and pools of a namespace.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "coordination/common/decision_pacer.h"
#include "coordination/common/garbage.h"
#include "coordination/common/namespace_turns.h"
#include "coordination/common/timer_record.h"
#include "coordination/session/primitive.h"

namespace conclave::coordination {

class StateCheck;

class Timers final : public Primitive {
 public:
  explicit Timers(const SessionParts& parts);

  // Returns nullopt if there is no such timer. The result is never too short, and is too long while this server lags.
  [[nodiscard]] std::optional<Duration> time_left(Instant now, ByteView key) const;
  // Call this when a voter may have lost its count of the time, or is about to. The ticks then start from their
  // shortest interval again.
  void hasten_ticks(Instant now) { hastened_at_ = now; }

  // Before a timer ends, the leader asks this for how much longer it must run. Zero lets it end.
  using Extension = std::function<Duration(ByteView key)>;
  void set_extension(Extension extension) { extension_ = std::move(extension); }

  void on_applied(Instant now, const keyspace::Applied& applied) override;
  void rebuild() override;
  void set_leader_term(Term term) override;
  [[nodiscard]] std::optional<Proposal> next_proposal(Instant now) override;
  [[nodiscard]] Instant next_deadline() const override;
  void tick(Instant now) override { pacer_.tick(now); }
  [[nodiscard]] bool has_work() const override {
    return next_key_to_load_ || next_key_to_reassign_ || !garbage_.empty();
  }
  void work(Instant now) override;
  void add_metrics(const keyspace::Store& store, Instant now, std::string& out) const override;
  void check_state(StateCheck& check) const;

 private:
  struct Timer {
    Duration time{};              // as in TimerRecord
    Instant applied_at = kNever;  // kNever once the timer is started
    keyspace::NamespaceId owner;
    uint64_t line = 0;
  };
  using TimerMap = std::map<std::string, Timer, std::less<>>;
  // The keys of the timers that one command ends and starts.
  struct Batch {
    std::vector<const std::string*> ends;
    std::vector<const std::string*> starts;
  };
  // The clock had at least this reading at this local time.
  struct ClockSample {
    Duration reading{};
    Instant at{};
  };

  [[nodiscard]] static Instant local_due_of(const Timer& unstarted) {
    return unstarted.applied_at + with_drift_margin(unstarted.time);
  }
  [[nodiscard]] Duration clock_at(Instant now) const { return clock_.reading + without_drift_margin(now - clock_.at); }
  [[nodiscard]] Instant local_time_of(Duration reading) const {
    return clock_.at + with_drift_margin(reading - clock_.reading);
  }
  [[nodiscard]] Duration tick_interval() const;
  [[nodiscard]] Instant next_command_at() const;
  void read_clock(Instant now, bool is_own_tick);
  void refresh(Instant now, ByteView key);
  [[nodiscard]] keyspace::NamespaceId owner_of(ByteView key) const;
  void schedule(const TimerMap::value_type& entry);
  void unschedule(const TimerMap::value_type& entry);
  void count_delay(const TimerMap::value_type& entry, int change);
  void reassign_some();
  [[nodiscard]] Batch next_batch(Instant now);
  // Returns false if it has extended the timer instead.
  [[nodiscard]] bool add_end(Instant now, const std::string& key, CommandBuilder& command) const;
  void add_start(Instant now, const std::string& key, CommandBuilder& command) const;

  const CoordinatorOptions& options_;
  SessionsBackend& backend_;
  Extension extension_;
  TimerMap timers_;
  // Their keys point into timers_.
  NamespaceLines<Duration> started_by_due_;
  NamespaceLines<Instant> unstarted_by_due_;
  NamespaceLines<Instant> unstarted_by_age_;
  size_t next_source_ = 0;                           // which of the three has the next turn
  std::optional<std::string> next_key_to_reassign_;  // set after a change of the namespaces
  std::optional<std::string> next_key_to_load_;
  Garbage garbage_;

  // How many delays end in each second. Only started timers for which somebody waits are counted.
  std::map<std::chrono::seconds, int64_t> delays_by_end_;
  Instant hastened_at_;
  ClockSample clock_;
  bool is_clock_read_ = false;
  bool has_clock_record_ = false;

  bool is_leader_ = false;
  Term last_term_led_;
  DecisionPacer pacer_;
};

}  // namespace conclave::coordination
