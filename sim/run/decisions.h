// Decisions makes every random fault decision of a run, so that a failing run can be replayed with fewer faults.
//
// A stream is one source of faults: a site in the code plus a target such as a node or link. Its n-th draw depends only
// on (seed, site, target, n), so suppressing one decision changes no other. Decisions that fire are recorded, and the
// shrinker replays the run with subsets of them.
//
// enable() turns a kind of fault on for the whole run; decide() then determines whether each draw fires.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/error.h"
#include "base/random.h"
#include "base/time.h"
#include "sim/world/faults.h"

namespace conclave::sim {

// A decision that fired, identified by (site, target, ordinal). The time is for display only.
struct Decision {
  std::string site;
  uint64_t target = 0;
  uint64_t ordinal = 0;
  Instant at{};
  friend bool operator==(const Decision& a, const Decision& b) {
    return a.site == b.site && a.target == b.target && a.ordinal == b.ordinal;
  }
};

enum class ReplayMode : uint8_t {
  kAll,       // every decision that fires takes effect
  kKeepOnly,  // only the decisions listed happen
  kSuppress,  // the decisions listed do not happen
};

// The content of a replay file: which run to repeat, and which of its decisions to keep or suppress.
struct Replay {
  std::string suite;
  uint64_t seed = 0;
  uint64_t seconds = 0;
  ReplayMode mode = ReplayMode::kAll;
  std::vector<Decision> decisions;
};

// The text form: a line for each field, then a line "site target ordinal" for each decision; '#' starts a comment.
[[nodiscard]] std::string to_text(const Replay& replay);
// Fails with kMalformed and names the offending line.
[[nodiscard]] Result<Replay> parse_replay(std::string_view text);

class Decisions {
 public:
  enum class Stream : uint32_t {};

  explicit Decisions(uint64_t seed) : seed_(seed) {}
  Decisions(const Decisions&) = delete;
  Decisions& operator=(const Decisions&) = delete;

  // Must be called before the first stream is created.
  void set_replay(const Replay& replay);
  // Sets the source of timestamps for recorded decisions. It may be null, and otherwise must outlive this object.
  void set_clock(const Instant* now) { now_ = now; }
  // All kinds of fault are disabled by default.
  void enable(const FaultSet& kinds) { enabled_kinds_ = kinds; }
  void enable(FaultKind kind, bool on = true) { enabled_kinds_[kind] = on; }
  [[nodiscard]] bool is_enabled(FaultKind kind) const { return enabled_kinds_[kind]; }
  // Stops all faults, for the liveness phase of a run.
  void stop() { faults_stopped_ = true; }
  [[nodiscard]] bool is_stopped() const { return faults_stopped_; }

  // Returns the stream for a site and target, creating it if needed. `site` may contain letters, digits, '-' and '.'.
  Stream stream(FaultKind kind, std::string_view site, uint64_t target = 0);

  // Returns true with probability numerator / denominator and counts the fault, provided that its kind is enabled and
  // the replay allows it.
  bool decide(Stream stream, uint64_t numerator, uint64_t denominator);
  // Returns a generator for the details of the stream's latest decision, such as a sector or a duration. Using it
  // affects no other decision.
  [[nodiscard]] Random detail(Stream stream) const;
  // These draw random values that are not faults, such as normal link delays. They are never recorded or suppressed.
  uint64_t choose(Stream stream, uint64_t bound);
  Duration exponential(Stream stream, Duration mean);

  // Returns an independent generator, for example for a workload or a node.
  [[nodiscard]] Random generator(std::string_view site, uint64_t target = 0) const;

  // Counts a fault that resulted from another event instead of being drawn.
  void count(FaultKind kind, uint64_t times = 1) { counters_[kind] += times; }
  // Uncounts a fault that fired but found no target. The decision stays recorded.
  void uncount_fault(FaultKind kind) { --counters_[kind]; }
  [[nodiscard]] const FaultCounters& counters() const { return counters_; }
  // Returns the decisions that fired, in order.
  [[nodiscard]] std::vector<Decision> fired() const;
  [[nodiscard]] size_t fired_count() const { return fired_decisions_.size(); }

 private:
  struct StreamState {
    std::string site;
    uint64_t target;
    FaultKind kind;
    uint64_t key;
    uint64_t draw_count = 0;
    uint64_t choice_count = 0;
    const std::vector<uint64_t>* listed = nullptr;  // the ordinals listed in the replay, sorted
  };
  struct FiredDecision {
    Stream stream;
    uint64_t ordinal;
    Instant at;
  };
  using StreamName = std::pair<std::string, uint64_t>;

  [[nodiscard]] uint64_t key_of(std::string_view site, uint64_t target) const;

  const uint64_t seed_;
  const Instant* now_ = nullptr;
  bool faults_stopped_ = false;
  FaultSet enabled_kinds_;
  FaultCounters counters_;
  ReplayMode mode_ = ReplayMode::kAll;
  std::map<StreamName, std::vector<uint64_t>> replay_ordinals_;
  std::map<StreamName, Stream> streams_by_name_;
  std::vector<StreamState> streams_;
  std::vector<FiredDecision> fired_decisions_;
};

}  // namespace conclave::sim
