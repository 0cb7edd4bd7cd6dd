// Formation decides which cluster a data directory belongs to, and when its replica starts. It keeps rules 7 to 9 and
// 15 of docs/internals/safety.md. A history is named by a cluster id and a generation. Links refuse another cluster id,
// and on_frame() keeps the frames of another generation from the replica.
//
//   the directory    the server
//   has data         starts its replica at once. A sole voter listens for kListenTime before it leads, and any voter
//                    yields to a greeting which proves that its disk was rolled back.
//   is prepared      listens for kListenTime, and waits while a cluster of another history has a leader and counts it
//                    as a member. It then begins a generation with a majority of restored servers
//                    (restore_agreement.h). If a generation already has a leader, it deletes its state and is
//                    readmitted, because it may have voted there and forgotten.
//   is empty         takes the cluster id of a running cluster that counts it as a member, and is readmitted. It founds
//                    a cluster only if none has claimed it for kListenTime: alone, or with its peers on `conclave init`
//                    (bootstrap.h).
//   lost its data    waits to be readmitted, and never founds a cluster.
//   is in doubt      reads it again and again. It gives the data up only once its cluster has stored an entry
//                    without it.
//
// The class does no IO and reads no clock. The server and the simulator each give it a FormationHost, and there is one
// instance per process. tests/consensus/model/formation.pml is a model of the rules that keep histories apart.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/membership.h"
#include "server/formation/advice.h"
#include "server/formation/bootstrap.h"
#include "server/formation/generation.h"
#include "server/formation/origin.h"
#include "server/formation/presence.h"
#include "server/formation/removal.h"
#include "server/formation/restore_agreement.h"

namespace conclave::server {

// A cluster dials a missing member at least once a second (net/peer/peer_sender.cc), so it is heard within this time.
inline constexpr Duration kListenTime = std::chrono::milliseconds(1250);

// Why a directory could not be opened. Its log and snapshots are as they were.
struct Doubt {
  std::string error;  // names the file
  // The server knows which cluster it belongs to, and that cluster's data could replace what it cannot read.
  bool is_repairable = false;
  bool is_prepared = false;  // It has no generation yet, and yields to any that has a leader.
};

// What a data directory holds once it is open.
struct DirectoryContents {
  ClusterId cluster;
  NodeId node;
  bool has_state = false;      // There is a replica to recover.
  bool has_lost_data = false;  // There is none, although there once was.
  GenerationRecord generation;
  Origin origin;
  // These two are set only for a prepared directory.
  int64_t revision = 0;
  std::vector<NodeId> voters;
  // If this is set, only the ids and the generation are, and those may be guesses unless it is repairable.
  std::optional<Doubt> doubt;
  bool has_mark_of_removal = false;
};

struct ReplicaFacts {
  bool has_seen_election = false;
  NodeId leader;                 // zero if none is known
  const Membership& membership;  // the newest configuration
  Position configured_at;        // at or after the entry of that configuration
  bool is_proven = false;        // It has ended its check for a rollback, and so may have voted or led.
};

class FormationHost {
 public:
  virtual ~FormationHost() = default;

  virtual void send(NodeId to, std::string frame) = 0;
  [[nodiscard]] virtual std::vector<NodeId> peers() = 0;
  [[nodiscard]] virtual Bootstrap::LinkProblem link_problem(NodeId peer) = 0;
  // Returns the name that a member has in the replica's state, or nothing.
  [[nodiscard]] virtual std::string name_of(NodeId member) = 0;
  [[nodiscard]] virtual uint64_t random() = 0;
  [[nodiscard]] virtual int64_t wall_microseconds() = 0;

  // These return at once. The record becomes durable before any later record or write to the log, and before reopen()
  // or stop_superseded() takes effect. So a server that loses it in a crash has neither voted nor stored anything
  // since.
  virtual void save_generation(const GenerationRecord& record) = 0;
  virtual void save_origin(const Origin& origin) = 0;
  // Opens the directory again, which finishes what its origin records. A blank directory takes the given ids, and so do
  // the links. It later calls Formation::on_reopened(), and is never used once the replica runs.
  virtual void reopen(ClusterId cluster, NodeId node) = 0;
  // Opens a directory that is in doubt as a start would, and later calls Formation::on_read_again().
  virtual void read_again(bool may_give_up_data) = 0;
  // Persists the first entry of a new cluster, and later calls Formation::on_first_entry_written().
  virtual void write_first_entry() = 0;

  // Starts the replica with what the directory holds, which may be nothing.
  virtual void start_replica(Duration sole_voter_wait) = 0;
  // The next four must only be called once the replica runs.
  [[nodiscard]] virtual ReplicaFacts replica() = 0;
  // Returns what the replica knows a member to have stored.
  [[nodiscard]] virtual std::optional<DurableWatermark> watermark_of(NodeId member) = 0;
  // Returns the index from which removals are recorded, unless a record or a configuration in the log has this id.
  [[nodiscard]] virtual std::optional<LogIndex> no_member_since(NodeId id) = 0;
  // Returns whether the watermark proves that the replica started from a rolled-back disk.
  [[nodiscard]] virtual bool is_rolled_back(const DurableWatermark& own) = 0;
  // Makes the replica give up its vote, and wait to be readmitted.
  virtual void report_rollback(const DurableWatermark& own) = 0;
  // Accepts the links of a server that the replica does not know, until there is a leader.
  virtual void expect_peer(NodeId peer) = 0;
  // Ends the process at once. `cluster` is the one that this server really belongs to.
  virtual void stop_superseded(ClusterId cluster) = 0;
  // Shuts the server down. It is called at most once.
  virtual void stop_removed() = 0;

  enum class Event : uint8_t {
    kJoined,           // An added server has heard from the leader.
    kDiskLost,         // An empty server has heard from a leader that knows it.
    kAdopted,          // An empty server has taken the ids that a running cluster knows it by.
    kGenerationBegun,  // A prepared server has begun a generation.
    kRestoreDropped,   // A prepared server has deleted its state, to be readmitted.
    kOtherGeneration,  // The data of `peer` is of another generation.
  };
  virtual void report(Event event, NodeId peer) = 0;
};

class Formation {
 public:
  struct Options {
    std::string name;
    // A founder's id derives from its name, and that of an added server from its address.
    NodeId id_by_name;
    NodeId id_by_address;
    std::vector<std::pair<NodeId, std::string>> listed_peers;  // the other servers in --join, by name
    bool has_join = false;
    bool is_cluster_pinned = false;  // --cluster was given
    bool has_peer_tls = false;
    Duration listen_time = kListenTime;
    uint64_t nonce = 0;  // for Bootstrap
  };
  // `host` must outlive this object, and is first called in start().
  Formation(Options options, DirectoryContents directory, FormationHost& host);
  Formation(const Formation&) = delete;
  Formation& operator=(const Formation&) = delete;

  void start(Instant now);
  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;
  void on_first_entry_written();
  void on_reopened(Instant now, DirectoryContents directory);
  void on_read_again(Instant now, DirectoryContents directory);
  // Runs `conclave init`, once an empty server has listened for its cluster; see Bootstrap::init().
  void init(Instant now, Instant deadline, std::function<void(const Bootstrap::Outcome&)> done);

  // Returns the frame to send behind the hello of a link to `peer`, or an empty string.
  [[nodiscard]] std::string greeting(NodeId peer);
  void on_link_up(NodeId peer);
  // A link from `peer` was accepted.
  void on_incoming_link(NodeId peer);
  void on_link_broken(NodeId peer);
  // A server of `cluster` called this one `addressed_as`, was refused for that or for its cluster, and sent a greeting.
  void on_refused_greeting(Instant now, NodeId from, ClusterId cluster, NodeId addressed_as, ByteView frame);
  // A server of `cluster`, which has a leader, refused this one's link, and has a member with this one's name.
  void on_refused_as_member(Instant now, ClusterId cluster);
  // The same, but it has no such member.
  void on_refused_as_stranger(Instant now) { refused_as_stranger_at_ = now; }
  // A server with this one's cluster id refused its link, because it has no such member. 0.7 tells no generation.
  void on_refused_as_unknown(Instant now, NodeId peer, RemovalVerdict::Refuser refuser,
                             std::optional<uint64_t> generation);
  // Returns true if the frame is for the rest of the server, which it is only if the sender shares this one's history.
  [[nodiscard]] bool on_frame(Instant now, NodeId from, ByteView frame);
  // Returns whether the server has no usable data, and this peer's frames may serve as node::RepairEvidence.
  [[nodiscard]] bool may_be_repaired_by(NodeId peer) const;
  // That peer leads, and has just committed an entry without this server.
  void on_repair_evidence(Instant now, NodeId leader);
  [[nodiscard]] const std::optional<Doubt>& doubt() const { return directory_.doubt; }

  // Returns whether start() will begin by listening.
  [[nodiscard]] bool will_listen() const;
  // True while a prepared server, or an empty one without --join, waits to hear whether it belongs to a cluster.
  [[nodiscard]] bool is_listening() const;
  [[nodiscard]] bool is_reopening() const { return reopening_for_.has_value(); }
  [[nodiscard]] StartupWait waits_for(Instant now) const;
  // Returns whether this server knows that it belongs to an existing cluster, of which it has no data.
  [[nodiscard]] bool awaits_leader() const { return !has_replica_ && (has_lost_data_ || was_added()); }
  [[nodiscard]] bool is_joining() const { return leader_contact_.has_value(); }
  [[nodiscard]] bool was_added() const { return directory_.node != options_.id_by_name; }
  [[nodiscard]] const Generation& generation() const { return *generation_; }

 private:
  // A server with data has said that it counts this one as a member.
  struct Claim {
    ClusterId cluster;
    NodeId addressed_as;
    uint64_t generation = 0;  // zero if unknown
    bool has_leader = false;
    bool is_by_name = false;  // The member has this server's name, and not only its address.
    Instant heard_at;
  };
  struct HeldInit {
    Instant deadline;
    std::function<void(const Bootstrap::Outcome&)> done;
  };
  struct LeaderContact {
    NodeId leader;
    uint64_t generation = 0;
    Instant join_at;
  };

  void take_directory(DirectoryContents directory);
  void reopen(FormationHost::Event purpose, ClusterId cluster, NodeId node);
  [[nodiscard]] bool is_prepared() const { return directory_.origin.kind == Origin::Kind::kPrepared; }
  [[nodiscard]] BootstrapState bootstrap_state() const;
  [[nodiscard]] BootstrapState state_for_init() const;
  [[nodiscard]] Presence presence_for(NodeId peer);
  void announce_changes();
  void on_presence(Instant now, NodeId from, const Presence& presence);
  void on_claim(const Claim& claim);
  void on_greeting_of_unknown_member(NodeId from, const Presence& presence);
  void check_for_rollback(NodeId from, const Presence& presence);
  void stop_superseded(ClusterId cluster);
  [[nodiscard]] bool is_claimed(Instant now) const;
  [[nodiscard]] bool is_claimed_by_running_cluster(Instant now) const;
  [[nodiscard]] bool is_of_other_history(const Claim& claim) const;
  [[nodiscard]] bool is_claimed_by_other_history(Instant now) const;
  [[nodiscard]] bool is_refused_as_stranger(Instant now) const;
  [[nodiscard]] bool is_addressed_to_self(NodeId id, const Presence& presence) const;

  void advance_doubtful(Instant now);
  void check_removal(Instant now);
  void advance_prepared(Instant now);
  [[nodiscard]] bool begin_generation_if_agreed(Instant now);
  void advance_empty(Instant now);
  void release_inits_if_due(Instant now);
  void found_cluster(NodeId coordinator);
  void on_leader_contact(Instant now, NodeId leader);
  void join(const LeaderContact& contact);
  void start_replica(Duration sole_voter_wait = {});

  const Options options_;
  FormationHost& host_;
  DirectoryContents directory_;
  Bootstrap bootstrap_;
  std::optional<Generation> generation_;               // always set; replaced when the directory is reopened
  std::optional<RestoreAgreement> agreement_;          // set while the directory is prepared
  std::optional<FormationHost::Event> reopening_for_;  // Nothing is decided while this is set.

  bool has_started_ = false;
  bool has_replica_ = false;
  bool has_lost_data_ = false;  // A server that lost its data never takes part in founding a cluster.
  bool is_founding_ = false;
  Instant founds_alone_at_ = kNever;
  Instant inits_held_until_ = kNever;
  std::vector<HeldInit> held_inits_;
  Instant next_poll_at_ = kNever;
  Instant adopted_at_ = kNever;
  Instant refused_as_stranger_at_ = kNever;
  std::optional<LeaderContact> leader_contact_;
  RemovalVerdict removal_;
  bool is_removed_ = false;

  // These are for a directory that is in doubt.
  Instant read_again_at_ = kNever;
  Instant reading_since_ = kNever;
  Instant repair_evidence_at_ = kNever;

  // A prepared server begins only after it has listened for this long without a claim from a running cluster.
  Duration silence_needed_{};
  Instant silence_counted_until_;
  bool was_claimed_while_prepared_ = false;
  Instant unreached_since_ = kNever;  // It has links to a majority, but none from them.

  std::optional<Claim> refused_claim_;         // the best recent claim from another cluster, or for another id
  std::map<NodeId, Presence> presences_;       // of the connected peers
  std::map<NodeId, Presence> sent_presences_;  // what each peer was last told
  std::set<NodeId> reached_;                   // peers that have accepted a link, which has not broken since
  std::set<NodeId> unannounced_;               // peers whose generation has not yet arrived on their current link
};

}  // namespace conclave::server
