// A simulated server without its network front end: the real Replica, Storage and SessionsHost, driven as in
// production. It is built from the disk when its machine starts and destroyed when the machine stops. Scheduler events
// replace the threads; a "turn" is one iteration of the server's event loop.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "api/native/groups.h"
#include "keyspace/watch_stream.h"
#include "node/replica.h"
#include "node/storage.h"
#include "sim/coordination/group_watcher.h"
#include "sim/coordination/session_sink.h"
#include "sim/node/node_check.h"
#include "sim/world/world.h"

namespace conclave::sim {

class ServiceHost;

inline constexpr GroupId kNodeGroupId{1};
inline constexpr ClusterId kNodeClusterId{77};

// The state of a lock under etcd's recipe, as one client sees it.
struct LockView {
  int64_t own_claim_revision = 0;  // the create revision of the client's own claim, or zero
  int64_t oldest = 0;              // the create revision of the oldest claim
  std::string predecessor;         // the key of the claim just before the client's own; set by read_lock()
};

struct NodeResponse {
  NodeOutcome outcome = NodeOutcome::kUnknown;
  int64_t revision = 0;
  bool changed = false;                                // whether a put, swap or delete modified the key
  std::string value;                                   // returned by a read or a failed swap
  int64_t mod_revision = 0;                            // the mod revision of the key that was read
  LockView lock;                                       // returned by claim() and read_lock()
  int64_t ttl_ms = 0;                                  // returned by a keep-alive; zero if the lease no longer exists
  keyspace::ErrorId error = keyspace::ErrorId::kNone;  // the result of an applied write
};

// Receives the responses of a watch.
class WatchSink {
 public:
  virtual ~WatchSink() = default;
  virtual void on_response(const keyspace::WatchResponse& response) = 0;
  // Called when the server ends the stream.
  virtual void on_watch_lost() = 0;
};

struct NodeKnobs {
  node::ReplicaOptions replica;  // identity and seed are set for each start
  node::StorageOptions storage;
  coordination::SessionsOptions sessions;
  uint64_t clients = 8;
  uint64_t lease_clients = 4;
  uint64_t lock_clients = 4;
  uint64_t locks = 2;
  uint64_t session_clients = 0;
  uint64_t sessions_per_client = 2;
  uint64_t elections = 0;
  uint64_t shared_percent = 0;  // the percentage of lock requests that are shared
  uint64_t groups = 0;
  uint64_t group_watchers = 0;
  uint64_t pools = 0;
  uint64_t items = 0;  // items per pool
  Duration pool_delay{};
  Duration pool_rejoin_delay{};
  uint64_t queues = 0;
  uint64_t tasks = 0;  // distinct task names per queue
  Duration session_ttl_max = std::chrono::seconds(5);
  // The mean time between the faults injected into a session client. Zero disables these faults.
  Duration client_fault_interval = std::chrono::seconds(4);
  uint64_t watchers = 2;
  uint64_t keys = 8;
  uint64_t value_bytes = 8;
  Duration mean_think_time = std::chrono::milliseconds(60);
  Duration operation_timeout = std::chrono::seconds(2);
  uint64_t read_percent = 40;
  // Percentages of the operations that are not reads.
  uint64_t swap_percent = 0;
  uint64_t delete_percent = 0;
  // The probability of each administrative action per administrator tick.
  uint32_t compact_per_thousand = 0;
  uint32_t clock_lease_per_thousand = 0;
  uint32_t transfer_per_thousand = 0;
  uint32_t membership_per_thousand = 0;
  uint64_t upgrade_at_boot =
      // From this boot on, a server supports all feature levels instead of only the first. This simulates an upgrade.
      1;
  std::vector<bool> is_spare;  // machines outside the first configuration
  // If set, servers run the whole api::Service, and clients must call it only through NodeServer::service().
  bool runs_full_api = false;
};

class NodeServer final : public env::NetworkReceiver, private node::ReplicaHost, private node::ReplicaClients {
 public:
  using Done = std::function<void(const NodeResponse&)>;

  NodeServer(World& world, NodeCheck& check, const NodeKnobs& knobs, size_t node, BootNumber boot);
  ~NodeServer() override;

  // Recovers from the disk. The replica starts once the simulated disk calls complete.
  void start();
  // Initializes the disks of all machines except the spares as one new cluster, then starts every machine.
  static void install_cluster(World& world, NodeCheck& check, const NodeKnobs& knobs);

  // --- env::NetworkReceiver
  void on_frame(NodeId from, ByteView frame) override;
  void on_link_up(NodeId peer) override;
  void on_link_broken(NodeId peer) override;

  // --- Client requests. `done` is called once, or never if the process ends first.
  void put(const std::string& key, const std::string& value, LeaseId lease, Done done);
  void swap(const std::string& key, int64_t expected, const std::string& value, Done done);
  void erase(const std::string& key, Done done);
  void compact(int64_t revision, Done done);
  void set_clock_lease_reads(bool on);
  void get(const std::string& key, Done done);
  // Creates the claim `key` under `prefix` unless it exists, and reads the oldest claim, in one transaction as
  // clientv3/concurrency does.
  void claim(const std::string& prefix, const std::string& key, const std::string& value, LeaseId lease, Done done);
  // Reads the client's own claim, the oldest claim and the preceding claim linearizably.
  void read_lock(const std::string& prefix, const std::string& key, Done done);
  void grant(LeaseId lease, Duration ttl, Done done);
  void revoke(LeaseId lease, Done done);
  void keep_alive(LeaseId lease, Done done);
  // These watch all keys or one key from `from_revision` on, until unwatch() is called or the server ends the watch.
  void watch(WatchSink& sink, int64_t from_revision);
  void watch_key(WatchSink& sink, const std::string& key, int64_t from_revision);
  void unwatch(WatchSink& sink);
  // Runs the callback on a linearizable view of the state, between commands. The callback may issue further requests.
  void inspect(std::function<void(const keyspace::View&)> callback);
  void command(const keyspace::CommandHeader& header, const std::string& body, Done done) {
    write(header, body, std::move(done));
  }
  void transfer();
  // Begins a graceful shutdown.
  void retire();
  void change_members(const node::MemberChange& change, Done done);
  // Opens a session stream, which lasts until close_session_stream() or until the server ends it. Returns zero on
  // failure.
  [[nodiscard]] coordination::StreamId open_session_stream(std::shared_ptr<SessionSink> sink);
  void send_session_request(coordination::StreamId stream, const v1::SessionRequest& request);
  void identify_session(coordination::StreamId stream, const v1::SessionIdentity& identity);
  void withdraw_session_request(coordination::StreamId stream, SessionId session, uint64_t sequence);
  void close_session_stream(coordination::StreamId stream);
  // Serves a group watch with the real API handler, until the call or the server ends. Returns false if the server is
  // not ready.
  [[nodiscard]] bool watch_group(const std::shared_ptr<GroupCall>& call, const v1::WatchGroup& request);
  void unwatch_group(const std::shared_ptr<GroupCall>& call);

  // Returns null until the server has started.
  [[nodiscard]] node::Replica* replica() { return replica_.get(); }
  // Returns null until the server has started, and always unless NodeKnobs::runs_full_api is set.
  [[nodiscard]] ServiceHost* service() { return service_.get(); }
  [[nodiscard]] bool is_dead() const { return is_dead_; }
  [[nodiscard]] std::string describe() const;
  // Makes all servers in this process log their starts and recovered state to stderr.
  static void set_verbose(bool verbose);
  [[nodiscard]] static bool is_verbose();

 private:
  // Initializes the disk of a member of a new cluster. No server may be running on the machine.
  static void initialize_disk(World& world, NodeCheck& check, const NodeKnobs& knobs, size_t node,
                              const Membership& membership);
  void log_verbose(const std::string& what) const;
  struct Request {
    enum class Kind : uint8_t {
      kWrite,
      kSwap,
      kDelete,
      kClaim,
      kRead,
      kReadLock,
      kInspect,
      kKeepAlive,
      kMemberChange
    } kind = Kind::kWrite;
    std::string key;
    std::string prefix;  // used by kReadLock
    std::function<void(const keyspace::View&)> inspect_callback;
    Done done;
  };
  struct Watch {
    WatchSink* sink = nullptr;
    std::unique_ptr<keyspace::WatchStream> stream;
    bool needs_poll = false;  // the stream may have a response to send
  };

  // node::ReplicaHost
  void store(node::StorageJob job) override;
  void send(NodeId to, env::Lane lane, std::string frame) override;
  void on_diverged(LogIndex index) override;
  void on_unsupported_feature_level(uint64_t level) override;
  // node::ReplicaClients
  void on_write_applied(node::RequestId request_id, const keyspace::Reply& reply) override;
  void on_write_refused(node::RequestId request_id, node::RequestRefusal refusal) override;
  void on_write_unknown(node::RequestId request_id) override;
  void on_read_ready(node::RequestId request_id) override;
  void on_read_refused(node::RequestId request_id, node::RequestRefusal refusal) override;
  void on_keep_alive_done(node::RequestId request_id, std::span<const int64_t> ttl_ms) override;
  void on_keep_alive_refused(node::RequestId request_id, node::RequestRefusal refusal) override;
  void on_change_done(node::RequestId request_id) override;
  void on_change_refused(node::RequestId request_id, node::ChangeRefusal refusal) override;
  void on_change_unknown(node::RequestId request_id) override;
  void on_applied(const keyspace::Effects& effects) override;
  void before_state_replaced() override;
  void on_state_loaded() override;
  void on_role_changed(const raft::Status& status) override { context_->role().update(context_->now(), status); }

  [[nodiscard]] Instant now() { return world_.machine(node_).clock.now(); }
  void crash_and_restart();
  bool continue_or_crash(const Error& error);
  void start_replica(node::RecoveredReplica found);
  void schedule_turn(Duration after = {});
  void run_loop_turn();
  // Returns whether work is left for another turn.
  [[nodiscard]] bool serve_clients();
  void arm_timer();
  [[nodiscard]] Instant next_deadline() const;
  void run_storage_jobs();
  void on_disk_jobs_done(std::vector<node::StorageResult> results);
  void schedule_idle_work(Duration after);
  void send_watch_responses();
  void serve_groups();
  void deliver_response(node::RequestId request_id, const NodeResponse& answer);
  // Returns whether the API layer issued the request, as opposed to a simulated client.
  [[nodiscard]] static bool is_api_request(node::RequestId request_id);
  // Forwards a rejection to the API layer. Returns false if the request is not from that layer.
  bool reject_api_request(node::RequestId request_id, keyspace::ErrorId error);
  node::RequestId add_request(Request request);
  void write(const keyspace::CommandHeader& header, const std::string& body, Done done,
             Request::Kind kind = Request::Kind::kWrite);
  void watch(WatchSink& sink, const keyspace::WatchCreateParams& create);
  void read_transaction(Request::Kind kind, const std::string& body, NodeResponse& answer);
  [[nodiscard]] LockView read_lock_view(const Request& request);
  // Returns the create revision and key of the first claim in this range. The revision is zero if there is no claim.
  [[nodiscard]] std::pair<int64_t, std::string> first_claim_in(const keyspace::RangeRequest& range);

  World& world_;
  NodeCheck& check_;
  const NodeKnobs& knobs_;
  const size_t node_;
  const NodeId id_;
  const BootNumber boot_;
  bool is_dead_ = false;

  std::unique_ptr<node::Storage> storage_;
  std::vector<node::StorageJob> pending_jobs_;  // jobs that wait for the disk to become idle
  bool disk_busy_ = false;
  bool idle_work_scheduled_ = false;
  uint64_t storage_run_count_ = 0;
  std::unique_ptr<node::Replica> replica_;
  bool needs_digest_check_ = false;  // a snapshot replaced the state, and its digest has not been checked yet
  // The parts of the real API layer that serve sessions and groups, and their open streams.
  std::unique_ptr<api::Context> context_;
  std::unique_ptr<api::SessionsHost> sessions_host_;
  std::map<coordination::StreamId, std::shared_ptr<SessionSink>> session_sinks_;
  std::unique_ptr<api::GroupFeeds> group_feeds_;
  std::vector<std::shared_ptr<GroupCall>> group_calls_;
  std::unique_ptr<ServiceHost> service_;  // if set, it replaces the API context, sessions and groups above

  bool turn_scheduled_ = false;
  EventHandle deadline_event_;
  Instant deadline_at_ = kNever;

  std::map<node::RequestId, Request> requests_;
  node::RequestId last_request_id_ = 0;
  std::vector<Watch> watches_;
};

}  // namespace conclave::sim
