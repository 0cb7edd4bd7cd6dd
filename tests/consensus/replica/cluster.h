// A deterministic, single-threaded cluster for crash tests. Each server is a real Replica and Storage on a TraceDisk,
// and time advances in steps of one millisecond. One server, the victim, can be crashed during any disk call and
// restarted from the resulting disk image.
//
// The cluster records the victim's votes and acknowledgements and checks that they survive the crash. NodeCheck checks
// the cluster-wide and client-visible properties.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/assert.h"
#include "env/clock.h"
#include "node/replica.h"
#include "node/storage/storage.h"
#include "node/testing/stepped_server.h"
#include "sim/disk/trace_disk.h"
#include "sim/node/node_check.h"

namespace conclave::node {

// The point at which a process crashes, and which of its unsynced writes survive. See
// TraceDisk::crash_with_torn_sector().
struct CrashPoint {
  static constexpr size_t kNothingTorn = SIZE_MAX;
  uint64_t call = 0;  // the number of the disk call, starting at 1
  std::vector<bool> kept;
  size_t torn = kNothingTorn;
  size_t cut = 0;
  bool keep_front = true;

  [[nodiscard]] sim::TraceImage image_of(const sim::TraceDisk& disk) const {
    return disk.crash_with_torn_sector(kept, torn, cut, keep_front);
  }
};

// One crash of the victim, and optionally a second crash after its restart.
struct CrashPlan {
  CrashPoint first;
  Duration down{};           // the downtime after each crash
  uint64_t second_call = 0;  // the disk call of the second crash, or zero for none
  uint64_t second_kept = 0;  // a repeating bit mask of the unsynced writes that survive the second crash
};

// The state that the victim recovered after its latest crash.
struct RecoveredSummary {
  Position snapshot;
  std::string membership;
  // Whether a write was in flight at the crash, and whether that write survived.
  bool had_write_in_flight = false;
  bool in_flight_write_survived = false;
};

struct ClusterOptions {
  uint64_t voters = 3;
  uint64_t spares = 0;  // extra servers with empty disks, numbered after the voters
  NodeId victim{1};
  ReplicaOptions replica;
  StorageOptions storage;
};

class Cluster {
 public:
  // Called during each disk call of the victim.
  using Visit = std::function<void(const sim::TraceDisk& disk, uint64_t call)>;

  // Server 1 campaigns first and becomes the leader.
  explicit Cluster(const ClusterOptions& options);
  Cluster(const Cluster&) = delete;
  Cluster& operator=(const Cluster&) = delete;

  // ---- Crash injection. Disk calls are numbered from count_calls() on. ----
  void count_calls() { counting_ = true; }
  void visit_calls(Visit visit) { visit_ = std::move(visit); }
  void crash_at(const CrashPlan& plan) { plan_ = plan; }
  void disable_crashes() { plan_.reset(); }
  [[nodiscard]] uint64_t crashes() const { return crashes_; }

  // ---- Time ----
  void start(NodeId id);
  // Runs until the condition holds. Returns false on timeout, on a crash of the victim, or on a violation.
  [[nodiscard]] bool run_until(const std::function<bool()>& holds, Duration most);
  void run_for(Duration duration);

  // From now on, also after crashes, the server's disk has only this much more than it uses.
  void leave_free(NodeId id, uint64_t bytes);
  [[nodiscard]] uint64_t free_bytes(NodeId id) const { return servers_.at(id).disk->free_bytes().value(); }

  // ---- Links ----
  void cut_off(NodeId id);
  void reconnect(NodeId id);

  // ---- Clients ----
  void put(NodeId at, const std::string& key, const std::string& value);
  void get(NodeId at, const std::string& key);
  void change_members(NodeId at, const MemberChange& change);
  // Returns true if all requests to running servers have been answered.
  [[nodiscard]] bool is_answered() const { return pending_.empty(); }

  // ---- Observers ----
  [[nodiscard]] const Replica& replica(NodeId id) const { return *servers_.at(id).replica; }
  [[nodiscard]] bool is_up(NodeId id) const { return servers_.at(id).replica != nullptr; }
  // Returns the leader with the highest term, or zero.
  [[nodiscard]] NodeId leader() const;
  [[nodiscard]] bool is_member(NodeId id) const;
  // Returns true if nothing is left to send, apply or write.
  [[nodiscard]] bool is_quiet() const;
  // Describes how the members differ in applied index or state. Returns an empty string if they have converged.
  [[nodiscard]] std::string describe_divergence() const;
  // Describes the acknowledged membership changes that are missing from the leader's configuration, if any.
  [[nodiscard]] std::string lost_changes() const;
  [[nodiscard]] uint64_t changes_refused() const { return changes_refused_; }
  [[nodiscard]] std::string check_history() const { return check_.check_operations(operations_); }
  [[nodiscard]] const RecoveredSummary& found() const { return found_; }
  // Returns the first violation, or an empty string.
  [[nodiscard]] const std::string& violation() const { return check_.violation(); }
  // Hashes the victim's votes and acknowledgements. Equal disk images with equal hashes need only one check.
  [[nodiscard]] uint64_t promises_hash() const;

 private:
  // The votes and acknowledgements that a server has sent, across all its restarts.
  struct Promises {
    Term term;
    Incarnation incarnation;
    NodeId candidate;  // the vote cast in `term`
    Term match_term;   // the term in which `match` was acknowledged
    LogIndex match;
    LogIndex installed;
  };
  // The state of a server's log after one write.
  struct LogStateAtWrite {
    WriteSequence sequence;
    Vote vote;
    Position last;
    Membership membership;  // the newest configuration, even if uncommitted
  };
  struct Server final : testing::SteppedServer, ReplicaClients {
    Cluster* cluster = nullptr;
    std::unique_ptr<sim::TraceDisk> disk;
    std::unique_ptr<Storage> storage;
    std::vector<StorageJob> inbox;
    std::vector<StorageResult> results;  // delivered when the simulated disk latency has elapsed
    Instant worked_at{};
    Instant disk_busy_until{};
    bool wants_idle = false;
    bool has_background = false;
    bool is_replaced = false;
    const keyspace::Keyspace* keyspace_before = nullptr;  // the keyspace that the last snapshot replaced
    bool is_cut_off = false;
    uint64_t capacity = UINT64_MAX;
    Promises promises;
    // The last write known to be durable, and the writes submitted after it.
    LogStateAtWrite durable;
    std::deque<LogStateAtWrite> in_flight;

    void store(StorageJob job) override;
    void send(NodeId to, env::Lane lane, std::string frame) override;
    void on_diverged(LogIndex index) override;
    void on_unsupported_feature_level(uint64_t level) override;
    void on_write_applied(RequestId request_id, const keyspace::Reply& reply) override;
    void on_write_refused(RequestId request_id, RequestRefusal refusal) override;
    void on_write_unknown(RequestId request_id) override;
    void on_read_ready(RequestId request_id) override;
    void on_read_refused(RequestId request_id, RequestRefusal refusal) override;
    void on_keep_alive_done(RequestId, std::span<const int64_t>) override {}
    void on_keep_alive_refused(RequestId, RequestRefusal) override {}
    void on_change_done(RequestId request_id) override;
    void on_change_refused(RequestId request_id, ChangeRefusal refusal) override;
    void on_change_unknown(RequestId request_id) override;
    void on_applied(const keyspace::Effects& effects) override;
    void before_state_replaced() override {
      is_replaced = true;
      keyspace_before = &replica->keyspace();
    }
    // The new keyspace must already be in place.
    void on_state_loaded() override { ASSERT(&replica->keyspace() != keyspace_before); }
    void on_role_changed(const raft::Status&) override {}
  };
  // A frame or a link event. They share one queue so that they stay in order.
  struct NetworkEvent {
    enum class Kind : uint8_t { kFrame, kLinkUp, kLinkBroken } kind = Kind::kFrame;
    NodeId from;
    NodeId to;
    std::string frame;
  };
  struct Request {
    NodeId at;
    size_t operation = SIZE_MAX;  // index into operations_; SIZE_MAX for a membership change
    MemberChange change;
  };

  void bootstrap_disk(Server& server, const Membership& membership);
  [[nodiscard]] StorageOptions storage_options(NodeId id) const;
  void begin(Server& server, Storage::Opened opened);
  void install_disk_hook(Server& server);
  [[nodiscard]] std::optional<CrashPoint> crash_now(const sim::TraceDisk& disk) const;
  void crash(Server& server);
  void step();
  [[nodiscard]] Instant next_deadline() const;
  void deliver(const NetworkEvent& event);
  void take_results(Server& server);
  void turn(Server& server);
  void work_disk(Server& server);
  [[nodiscard]] bool is_linked(NodeId a, NodeId b) const;
  void queue_link_events(NodeId id, NetworkEvent::Kind kind);
  void record_promises(Server& server, ByteView frame);
  void check_recovered(const Server& server, const Storage::Opened& opened, const RecoveredReplica& found);
  void check_written(Server& server);
  RequestId start_request(NodeId at, sim::NodeOperation operation);
  void answer(RequestId request_id, sim::NodeOutcome outcome,
              const std::function<void(sim::NodeOperation&)>& fill = {});
  void report_violation(const Server& server, std::string_view what);

  const ClusterOptions options_;
  testing::SteppedClock clock_;
  Instant& now_ = clock_.instant;
  sim::NodeCheck check_{sim::NodeCheck::Options{}};
  std::map<NodeId, Server> servers_;
  std::deque<NetworkEvent> network_events_;
  std::vector<sim::NodeOperation> operations_;
  std::map<RequestId, Request> pending_;
  std::vector<MemberChange> changes_made_;
  uint64_t changes_refused_ = 0;
  RequestId last_request_id_ = 0;

  bool counting_ = false;
  uint64_t calls_ = 0;  // disk calls since the victim's last start
  Visit visit_;
  std::optional<CrashPlan> plan_;
  std::optional<sim::TraceImage>
      crash_image_;  // the disk image at the crash; the process stops when the current call returns
  Instant restart_at_ = kNever;
  uint64_t crashes_ = 0;
  RecoveredSummary found_;
};

}  // namespace conclave::node
