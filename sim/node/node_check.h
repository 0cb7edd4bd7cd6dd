// Checks the invariants of the node suites. The first server to apply an entry defines the history, and all other
// servers must match it. Client results are checked against that history:
// - Acknowledged writes appear exactly once, and rejected writes never.
// - Reads and watches match the history and never go back in real time.
// - The usage of every namespace equals a recount.
// - No lease expires while its holder may rely on it, or late in a run without faults.
//
// Each value is written by only one operation, except the empty value and values that start with
// kRepeatableValuePrefix.
//
// A restarted server must recover everything it made durable. If its disk was damaged, it must at least not be accepted
// under its old identity. When no reachable peer could have detected the damage (docs/internals/raft.md), the run ends
// as a "silent loss", which is not a failure.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "base/entry.h"
#include "base/time.h"
#include "keyspace/keyspace.h"
#include "raft/raft.h"

namespace conclave::v1 {
class SessionRequest;
class SessionResponse;
}  // namespace conclave::v1
#include "sim/queues/attempts_check.h"

namespace conclave::sim {

enum class NodeOutcome : uint8_t {
  kUnknown,  // the operation may or may not take effect
  kDone,
  kRefused,  // known never to take effect
};

// A client operation and its result. A swap puts the key if its mod revision equals `expected`, and otherwise reads it.
struct NodeOperation {
  enum class Kind : uint8_t { kGet, kPut, kSwap, kDelete } kind = Kind::kGet;
  std::string key;
  std::string value;     // the value to write
  int64_t expected = 0;  // the mod revision that a swap expects
  Instant called{};
  Instant returned{};
  Instant responded_at{};  // when any response arrived, even one with an unknown outcome
  NodeOutcome outcome = NodeOutcome::kUnknown;
  int64_t revision = 0;  // the revision in the response header
  bool changed = false;  // whether the operation modified the key
  // The value and mod revision read by a get or a failed swap. They are empty and zero if the key does not exist.
  std::string read;
  int64_t mod_revision = 0;
};

class NodeCheck {
 public:
  struct Options {
    // If clocks drift beyond the supported bound, lease timing is not checked.
    bool unbounded_clock_drift = false;
    // Set for runs without faults, in which leases must also expire promptly.
    bool is_fault_free = false;
    bool starts_below_floor = false;
  };
  explicit NodeCheck(const Options& options) : options_(options) {
    if (!options.starts_below_floor) note_upgrade_of_all();
  }

  // All servers from below the floor have stopped. No later leader may commit anything before it has raised the level.
  void note_upgrade_of_all() { last_old_term_ = newest_leader_term_; }
  [[nodiscard]] bool is_before_upgrade_of_all() const { return !last_old_term_; }

  // Returns the first violation, or "". Later violations are ignored, since they usually follow from the first.
  [[nodiscard]] const std::string& violation() const { return violation_; }
  void report_violation(std::string what) {
    if (violation_.empty() && !has_silent_loss_) violation_ = std::move(what);
  }
  [[nodiscard]] bool has_silent_loss() const { return has_silent_loss_; }
  [[nodiscard]] bool is_fault_free() const { return options_.is_fault_free; }

  // The persistent Raft state that a server may have acknowledged.
  struct PersistentState {
    Vote vote;
    Position last;
  };
  // Records a write submitted to the disk. It counts as durable after note_durable().
  void note_written(uint64_t server, WriteSequence sequence, const PersistentState& kept);
  void note_durable(uint64_t server, WriteSequence sequence);
  // Checks the state that a restarted server recovered. `damaged` says whether its disk may have lost durable data.
  void note_recovered(uint64_t server, const RecoveredState& recovered, bool damaged);
  // Records that the recovered state is durable and the server has started from it.
  void note_started(uint64_t server);
  // Call this after each iteration of the server's event loop.
  void note_status(uint64_t server, const raft::Status& status);

  // Call this right after a server's `keyspace` has applied `entry`.
  void note_applied(uint64_t server, Instant now, const Entry& entry, keyspace::Keyspace& keyspace);
  // A large command is visible before its last slice has run, and only then enters the history. So that no client is
  // ahead of the checks, this calls `send` once the history has all that `keyspace` shows.
  void send_when_recorded(const keyspace::Keyspace& keyspace, std::move_only_function<void()> send);
  // Checks a state that a server loaded from a snapshot.
  void note_state(uint64_t server, keyspace::Keyspace& keyspace);

  // Records an acknowledged grant or renewal: the holder relies on the lease for `ttl` after `sent`.
  void note_lease_acknowledged(LeaseId lease, Instant sent, Duration ttl);
  // Checks that the timer of the leader of `term` outlasts the holder's trust. An expiry would show a short timer only
  // after the holder's last renewal.
  void note_lease_timer(LeaseId lease, Term term, Instant ends_at);
  // Records that a grant or renewal was sent. The lease's TTL may restart when it arrives.
  void note_requested(LeaseId lease, Instant sent, Duration ttl);
  // Records that a holder was told that its lease is gone, and checks that the lease's TTL had run out.
  void note_reported_gone(LeaseId lease, Instant now);

  // The first byte of values that the servers may write more than once.
  static constexpr char kRepeatableValuePrefix = '=';

  // A put or deletion of one key.
  struct Event {
    std::string key;
    std::string value;  // empty for a deletion
    LeaseId lease;      // unset for a deletion
    bool is_put = false;
    friend bool operator==(const Event&, const Event&) = default;
  };
  // A change of a system record.
  struct RecordChange {
    std::string key;
    std::string value;
    bool is_put = false;
  };
  // A command in the history.
  struct AppliedCommand {
    Instant now{};  // when a server first applied it
    keyspace::CommandHeader header;
    bool changed = false;  // whether the command changed keys, records or leases
    std::vector<LeaseId> leases_started;
    std::string body;
    std::vector<RecordChange> records;
    LogIndex index;
    keyspace::ErrorId error = keyspace::ErrorId::kNone;
    Instant term_began_at{};  // when a server first applied an entry of this entry's term
    std::map<std::string, keyspace::Usage> namespace_usage;
  };
  // An Observer is notified once of each committed entry: first its command, then its events, then the leases it ended,
  // and then that the entry is complete.
  class Observer {
   public:
    virtual ~Observer() = default;
    virtual void on_command(const AppliedCommand&) {}
    virtual void on_event(int64_t revision, const Event& event) = 0;
    // `expired` is true if the lease timed out, and false if it was revoked.
    virtual void on_lease_ended(LeaseId lease, bool expired) = 0;
    virtual void on_command_end() {}
    // These two are what the client of a session sends and receives.
    virtual void on_request(const v1::SessionRequest&) {}
    virtual void on_response(const v1::SessionResponse&) {}
  };
  // Call this before the first entry is applied. `observer` must outlive this object.
  void add_observer(Observer& observer) { observers_.push_back(&observer); }
  void clear_observers() { observers_.clear(); }
  [[nodiscard]] const std::vector<Observer*>& observers() const { return observers_; }

  // A watcher's position in the event history.
  struct WatchPosition {
    int64_t revision = 1;  // an empty keyspace is at revision 1
    size_t events = 0;     // the number of events received of this revision
  };
  // Checks that `event` is the next one after `place`, and advances `place`.
  void note_event(const std::string& watcher, WatchPosition& place, int64_t revision, const Event& event);
  // Records that a watcher must restart at `revision` because earlier history is compacted.
  void note_compacted(const std::string& watcher, WatchPosition& place, int64_t revision);

  // Checks all client operations against the history at the end of a run. Returns a violation, or "".
  [[nodiscard]] std::string check_operations(const std::vector<NodeOperation>& operations) const;
  // Returns the key that the lease's holder attaches to it.
  [[nodiscard]] static std::string leased_key(LeaseId lease);
  [[nodiscard]] uint64_t entries_applied() const { return digest_by_index_.size(); }
  [[nodiscard]] uint64_t leases_expired() const { return expired_at_.size(); }

 private:
  struct LeaseValidity {
    Instant sent{};
    Duration ttl{};
  };
  // A server's durable state and its writes in flight.
  struct ServerDiskState {
    PersistentState durable;
    std::deque<std::pair<WriteSequence, PersistentState>> written;
    PersistentState found;
    bool has_undetected_loss = false;  // recovery lost durable data without noticing
    Incarnation incarnation_at_loss;
  };
  void note_state_digest(uint64_t server, LogIndex index, uint64_t digest);
  void check_not_expired_early(LeaseId lease);
  void check_not_expired_late(LeaseId lease, Instant now);

  const Options options_;
  std::vector<Observer*> observers_;
  AttemptsCheck attempts_;
  std::string violation_;
  bool has_silent_loss_ = false;
  std::map<uint64_t, ServerDiskState> disks_;
  std::map<LogIndex, uint64_t> digest_by_index_;
  std::map<int64_t, std::vector<Event>> events_by_revision_;  // the complete history, keyed by revision
  std::vector<std::move_only_function<void()>> held_sends_;
  int64_t compacted_revision_ = 0;
  Term applied_term_;
  Term newest_leader_term_;
  std::optional<Term> last_old_term_;
  Instant term_began_at_{};
  std::map<std::string, int64_t> revision_by_value_;  // the revision that wrote each value
  std::map<LeaseId, LeaseValidity> lease_validity_;
  std::map<LeaseId, LeaseValidity> last_renewal_requests_;
  std::map<LeaseId, Instant> expired_at_;  // when each lease's expiry was first applied
};

}  // namespace conclave::sim
