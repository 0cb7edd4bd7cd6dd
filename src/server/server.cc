#include "server/server.h"

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <functional>
#include <optional>
#include <utility>

#include "api/cluster_status.h"
#include "api/members.h"
#include "api/service.h"
#include "api/status.h"
#include "base/assert.h"
#include "conclave/v1/cluster.pb.h"
#include "env/posix/clock.h"
#include "env/posix/random.h"
#include "net/peer_links.h"
#include "net/server.h"
#include "server/admin_socket.h"
#include "server/audit.h"
#include "server/background_thread.h"
#include "server/bootstrap.h"
#include "server/build.h"
#include "server/certificates.h"
#include "server/change_log.h"
#include "server/client_urls.h"
#include "server/cluster_view.h"
#include "server/conditions.h"
#include "server/crowded_ports.h"
#include "server/data_directory.h"
#include "server/descriptors.h"
#include "server/identity.h"
#include "server/introduction.h"
#include "server/log.h"
#include "server/open_ports.h"
#include "server/peer_book.h"
#include "server/plan.h"
#include "server/process.h"
#include "server/recover.h"
#include "server/round_trips.h"
#include "server/slow_writes.h"
#include "server/storage_threads.h"
#include "server/unmet_peers.h"

namespace conclave::server {
namespace {

constexpr GroupId kGroup{1};
constexpr std::string_view kInitPath = "/conclave.v1.Cluster/Init";
// After a leader was heard of by a server that waits for init: should init be under way, its frame comes first.
constexpr Duration kJoinDelay = std::chrono::seconds(1);
// At the end: for the next leader to be found.
constexpr Duration kHandOverMax = std::chrono::seconds(2);
// After that: for clients to read their last answers and close their connections.
constexpr Duration kHangUpMax = std::chrono::seconds(1);

// After the beginning, for the first leader: then init is answered all the same.
constexpr Duration kFirstLeaderMax = std::chrono::seconds(5);

// For an answer to reach whoever gave a time limit.
constexpr Duration kWordsTime = std::chrono::milliseconds(500);

constexpr uint32_t kGrpcFailedPrecondition = 9;
constexpr uint32_t kGrpcUnavailable = 14;
// How often the loop looks whether a write of the log hangs, and whether connections are too many.
constexpr Duration kWatchInterval = std::chrono::milliseconds(500);

// After a configuration without this server was applied: its last messages and answers leave. And should it have been
// added again under the same id while it reads the log, that comes up by then.
constexpr Duration kRemovedPatience = net::kPeerFarewell;
// Without a leader: whether others refuse this server is looked at this often.
constexpr Duration kRefusalCheck = std::chrono::seconds(2);

// An internal error (sysexits).
constexpr int kDivergedExit = 70;
constexpr int kOutdatedExit = 69;

// Answers one call with one status.
class Refuse final : public net::CallHandler {
 public:
  Refuse(net::ServerCall& call, net::GrpcStatus status) : call_(call), status_(std::move(status)) {}
  // At its first message: who streams may never end his half.
  void on_message(ByteView) override { call_.finish(status_); }
  void on_half_close() override { call_.finish(status_); }
  void on_cancel() override {}

 private:
  net::ServerCall& call_;
  net::GrpcStatus status_;
};

// Of probes: they come one after the other.
constexpr size_t kOpsConnectionsMax = 100;
// How often the log tells of certificates that end soon.
constexpr Duration kCertificateCheck = std::chrono::hours(24);

// Serves health and metrics, and nothing else.
class OpsService final : public net::Service {
 public:
  explicit OpsService(net::Service& whole) : whole_(whole) {}
  std::unique_ptr<net::CallHandler> open(net::ServerCall&) override { return nullptr; }
  void on_http(const net::HttpRequest& request, std::function<void(net::HttpResponse)> answer) override {
    whole_.on_http(request, std::move(answer));
  }

 private:
  net::Service& whole_;
};

class Init;

class Wired final : public Server, private env::NetworkReceiver, private node::ReplicaWorld, private net::Service {
 public:
  Wired(const ServerOptions& options, Plan plan)
      : options_(options), plan_(std::move(plan)), peers_(plan_.servers, options.name), loop_(clock_) {
    ask_status_ = [this](auto answer) { ask_status(std::move(answer)); };
  }
  ~Wired() override = default;

  Status open();
  [[nodiscard]] ReadyInfo info() const override;
  void run() override;
  void stop() override;
  void reload(const Reload& reload) override;

 private:
  friend class Init;

  // Null where there is no certificate.
  struct Tls {
    std::shared_ptr<const net::TlsContext> client;
    std::shared_ptr<const net::TlsContext> peer;
  };
  [[nodiscard]] Result<Tls> load_tls() const;

  // env::NetworkReceiver
  void on_frame(NodeId from, ByteView frame) override;
  void on_link_up(NodeId peer) override;
  void on_link_broken(NodeId peer) override;
  // node::ReplicaWorld
  void store(node::StorageJob job) override { storage_->add(std::move(job)); }
  void send(NodeId to, env::Lane lane, std::string frame) override { links_->send(to, lane, std::move(frame)); }
  void on_diverged(LogIndex index) override;
  void on_outdated(uint64_t level) override;
  // net::Service
  std::unique_ptr<net::CallHandler> open(net::ServerCall& call) override;
  std::unique_ptr<net::HttpHandler> open_http(const net::HttpRequest& request, net::HttpAnswer& answer) override {
    return service_ != nullptr ? service_->open_http(request, answer) : nullptr;
  }
  void on_http(const net::HttpRequest& request, std::function<void(net::HttpResponse)> answer) override;

  [[nodiscard]] Status hold_ports();
  [[nodiscard]] Status open_data();
  [[nodiscard]] Status listen(const Tls& tls);
  void start_replica(node::FoundReplica found);
  void deliver(std::vector<node::StorageResult> results);
  void end_turn(Instant now);
  void work_at_leisure();
  [[nodiscard]] Instant next_deadline() const;
  [[nodiscard]] BootstrapState bootstrap_state() const;
  // It has a leader, and all members have published their addresses.
  [[nodiscard]] bool is_complete() const;
  void follow_members(Instant now);
  void introduce(NodeId to);
  [[nodiscard]] Bootstrap::Trouble trouble_with(NodeId peer) const;
  // Where this server looks for it.
  [[nodiscard]] net::PeerAddress place_of(NodeId peer) const;
  void tell_unmet(Instant now);
  void tell_lost(Instant now);
  void tell_certificates();
  [[nodiscard]] v1::ServerCondition condition() const;
  [[nodiscard]] v1::StatusResponse view();
  // As the leader sees the cluster, if it answers.
  void ask_status(std::function<void(const v1::StatusResponse&)> answer);
  void leave_if_removed();
  void look_for_refusals();
  [[nodiscard]] bool is_refused_by_majority() const;
  void begin_cluster(NodeId told_by);
  void join_after_a_while(NodeId leader);
  // It began without --join, and was given one later that names others.
  [[nodiscard]] bool is_cluster_of_its_own() const;
  void hand_over(Instant give_up);
  // Stops the loop once clients have closed their connections, or at that time.
  void end_with_connections(Instant give_up);
  void watch();
  [[nodiscard]] api::DiskMetrics disk_metrics();
  [[nodiscard]] api::NetworkMetrics network_metrics() const;
  [[nodiscard]] std::vector<std::string> client_urls() const;
  // By which web pages may name this server.
  [[nodiscard]] std::vector<std::string> page_hosts() const;
  // Where the others reach this server.
  [[nodiscard]] net::Address own_address() const;
  [[nodiscard]] std::string why_nothing_began(const std::string& said_by) const;

  ServerOptions options_;
  env::PosixClock clock_;
  env::PosixRandom random_;
  const Plan plan_;
  PeerBook peers_;
  Membership first_membership_;
  Identity identity_;
  std::unique_ptr<env::Disk> disk_;
  std::optional<node::FoundReplica> found_;
  GenerationRecord found_generation_;
  bool lost_ = false;     // the directory had something and cannot tell what: never a new cluster's member
  bool waiting_ = false;  // empty: for init, or to be re-admitted
  bool beginning_ = false;
  bool joining_ = false;
  bool disk_full_ = false;  // as last told, for a replica that begins later
  SlowWrites slow_writes_;
  CrowdedPorts crowded_ports_;
  UnmetPeers unmet_peers_;
  LostPeers lost_peers_;
  Certificates certificates_;
  ChangeLog changes_{[this](NodeId id) { return id == identity_.node ? options_.name : peers_.name_of(id); }};
  uint64_t descriptors_max_ = 0;
  size_t connections_max_ = 0;
  DescriptorCount descriptors_;
  const int64_t started_at_ms_ = clock_.wall_milliseconds();
  bool is_added_ = false;        // to a running cluster: never begins one
  bool is_one_of_many_ = false;  // by what its log says

  // What the links were made of.
  struct Linked {
    Membership newest;
    Membership applied;
    uint64_t records = 0;
    bool settled = false;
  };
  Linked linked_;
  bool works_at_leisure_ = false;   // a call to the service is under way in the loop
  bool was_member_ = false;         // in this life, by what is applied
  Instant removed_until_ = kNever;  // not a member any more; ends then
  bool told_refusal_ = false;
  bool told_features_ = false;

  net::Loop loop_;
  std::vector<std::unique_ptr<net::HeldPort>> held_ports_;  // until this server listens itself
  // Ends of a turn use all of these; they are destroyed in the opposite order.
  std::unique_ptr<StorageThreads> storage_;
  std::unique_ptr<net::PeerLinks> links_;
  std::unique_ptr<Bootstrap> bootstrap_;
  std::unique_ptr<Generation> generation_;
  std::optional<RoundTrips> round_trips_;
  std::unique_ptr<Conditions> conditions_;
  api::AskStatus ask_status_;
  std::unique_ptr<node::Replica> replica_;
  std::unique_ptr<api::Service> service_;
  BackgroundThread background_{loop_};
  std::unique_ptr<net::Server> server_;
  AdminSocket admin_socket_;
  OpsService ops_service_{*this};
  std::unique_ptr<net::Server> ops_server_;  // null: not wanted
  std::atomic<int> stops_{0};
};

// /conclave.v1.Cluster/Init.
class Init final : public net::CallHandler {
 public:
  Init(Wired& server, net::ServerCall& call) : server_(server), call_(&call) {}
  ~Init() override { *alive_ = false; }
  void on_message(ByteView) override {}
  void on_half_close() override {
    // So that the links tell what is, not what was some seconds ago.
    server_.links_->try_now();
    // The cause is told while whoever asked still listens.
    const Instant deadline = call_->deadline();
    if (deadline != kNever) answer_by_ = deadline - kWordsTime;
    server_.bootstrap_->init(server_.loop_.now(), answer_by_,
                             [this, alive = alive_](const Bootstrap::Outcome& outcome) {
                               if (*alive && call_ != nullptr) answer(outcome);
                             });
  }
  void on_cancel() override { call_ = nullptr; }

 private:
  void answer(const Bootstrap::Outcome& outcome) {
    if (!outcome.error.empty()) {
      // Another server could say no more, unless this is about to pass.
      call_->finish(
          {.code = outcome.unreachable ? kGrpcUnavailable : kGrpcFailedPrecondition, .message = outcome.error});
      return;
    }
    said_by_ = outcome.said_by;
    wait_for_leader(outcome.already, std::min(server_.loop_.now() + kFirstLeaderMax, answer_by_));
  }
  // Whoever began a cluster wants to use it: the answer comes when it can be, and every server has told its addresses.
  void wait_for_leader(bool already, Instant give_up) {
    const Instant now = server_.loop_.now();
    if (!server_.is_complete() && now < give_up) {
      server_.loop_.call_at(now + std::chrono::milliseconds(10), [this, already, give_up, alive = alive_] {
        if (*alive && call_ != nullptr) wait_for_leader(already, give_up);
      });
      return;
    }
    // That a cluster had begun is the word of a server that may only have lost its data. A leader would have reached
    // this one by now.
    if (server_.replica_ == nullptr && !server_.joining_) {
      call_->finish({.code = kGrpcFailedPrecondition, .message = server_.why_nothing_began(said_by_)});
      return;
    }
    if (server_.is_cluster_of_its_own()) {
      call_->finish({.code = kGrpcFailedPrecondition,
                     .message = fmt::format("{} is a cluster of its own, which began without --join, and the others "
                                            "wait. Add them by `conclave member add`, or start {} with an empty "
                                            "directory and ask again",
                                            server_.options_.name, server_.options_.name)});
      return;
    }
    v1::InitResponse response;
    response.set_cluster_id(server_.identity_.cluster.value());
    response.set_already(already);
    call_->send(response.SerializeAsString());
    call_->finish({});
  }

  Wired& server_;
  net::ServerCall* call_;
  std::string said_by_;
  Instant answer_by_ = kNever;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

// ---- Starting ----

// Whoever has a port is found out before anything is written.
Status Wired::hold_ports() {
  const auto hold = [this](const Address& address) -> Status {
    if (address.port == 0) return {};
    ASSIGN_OR_RETURN(auto held, net::HeldPort::take(loop_, address.host, address.port));
    held_ports_.push_back(std::move(held));
    return {};
  };
  RETURN_IF_ERROR(hold(options_.client_listen));
  if (options_.ops_listen) RETURN_IF_ERROR(hold(*options_.ops_listen));
  if (const Status held = hold(plan_.peer_listen); !held) {
    if (options_.join.empty() || options_.peer_listen) return held;
    return fail(held.error().code, "{}; --peer-listen says where to listen, where that is not what --join says",
                held.error().message);
  }
  // As Debian has it of a machine's own name: 127.0.1.1.
  const bool is_loopback_by_name = plan_.peer_listen.port != 0 && held_ports_.back()->is_loopback() &&
                                   !is_loopback(plan_.peer_listen.host) && plan_.servers.size() > 1;
  if (is_loopback_by_name) {
    log_warning(
        "peer_port_is_local",
        "the name at which this server listens for the others is this machine's loopback here: no other machine "
        "reaches it. --peer-listen says where to listen",
        {{"name", plan_.peer_listen.host}});
  }
  return {};
}

Status Wired::open_data() {
  Claim claim{.identity = {.node = node_id_of(options_.name), .name = options_.name}, .cluster = plan_.cluster};
  if (plan_.cluster) {
    claim.identity.cluster = *plan_.cluster;
    claim.identity.node = address_id_of(plan_.self);
  } else {
    // Alone, a cluster has nobody to agree with on a name; two of them must still be told apart.
    claim.identity.cluster = options_.join.empty() ? ClusterId(random_.next() | 1) : cluster_id_of(plan_.servers);
  }
  ASSIGN_OR_RETURN(DataDirectory data, open_data_directory(options_.data, clock_, claim));
  identity_ = data.identity;
  disk_ = std::move(data.disk);
  lost_ = data.is_lost;
  found_generation_ = data.generation;
  is_added_ = identity_.node != node_id_of(options_.name);
  peers_.set_self(identity_.node);
  if (is_added_ || lost_) peers_.expect_added();
  std::vector<NodeId> voters;
  voters.reserve(plan_.servers.size());
  for (const JoinEntry& server : plan_.servers) voters.push_back(node_id_of(server.name));
  std::ranges::sort(voters);
  first_membership_ = Membership::of_voters(voters);

  node::Storage::Opened& opened = data.opened;
  log_info("log_opened", "the log is read",
           {{"segments", fmt::to_string(opened.recovery.segments)},
            {"records", fmt::to_string(opened.recovery.records)},
            {"writes_by", fmt::format("{}", opened.recovery.write_path)}});
  for (const wal::Finding& finding : opened.recovery.findings) {
    log_warning("log_finding", fmt::format("{}", finding.what),
                {{"segment", fmt::to_string(finding.sequence)},
                 {"slot", fmt::to_string(finding.slot)},
                 {"sectors", fmt::format("{}-{}", finding.from_sector, finding.to_sector)}});
  }
  if (opened.discarded) {
    log_error("data_discarded", "the data is beyond use: this server begins empty and asks to be re-admitted",
              {{"reason", opened.discard_reason}});
  }
  const auto found = opened.replicas.find(kGroup);
  if (found != opened.replicas.end()) {
    found_ = std::move(found->second);
    is_one_of_many_ = membership_of(found_->recovered).members().size() > 1;
  } else {
    waiting_ = true;
  }
  storage_ = std::make_unique<StorageThreads>(
      std::move(opened.storage), loop_,
      [this](std::vector<node::StorageResult> results) { deliver(std::move(results)); });
  return {};
}

Result<Wired::Tls> Wired::load_tls() const {
  Tls loaded;
  if (options_.client_tls != net::TlsFiles()) {
    ASSIGN_OR_RETURN(loaded.client,
                     net::TlsContext::load(net::TlsRole::kServer, options_.client_tls, net::server_protocols()));
  }
  if (options_.peer_tls != net::TlsFiles()) {
    ASSIGN_OR_RETURN(loaded.peer, net::TlsContext::load(net::TlsRole::kPeer, options_.peer_tls, {}));
    // The others would refuse it, each at its next link.
    const bool has_peers = plan_.servers.size() > 1 || is_added_ || is_one_of_many_;
    if (has_peers && !loaded.peer->names_member(options_.name)) {
      return fail(
          ErrorCode::kInvalidArgument,
          "certificate {}: it does not name this server, '{}': the others would refuse it. `conclave cert issue {} "
          "--peer` makes one",
          options_.peer_tls.certificate, options_.name, options_.name);
    }
  }
  return loaded;
}

Status Wired::listen(const Tls& tls) {
  if (tls.client) certificates_.set("client", *tls.client);
  if (tls.peer) certificates_.set("peer", *tls.peer);
  const auto note_refused = [this](std::string_view port) {
    return [this, port](std::string_view why, const std::string& from) {
      certificates_.note_refused(loop_.now(), port, why, from);
    };
  };
  std::vector<std::pair<NodeId, std::string>> names;
  for (const JoinEntry& server : plan_.servers) {
    const NodeId id = node_id_of(server.name);
    if (id != identity_.node && server.name != options_.name) names.emplace_back(id, server.name);
  }
  ASSIGN_OR_RETURN(links_, net::PeerLinks::listen(loop_, *this,
                                                  {.cluster = identity_.cluster,
                                                   .self = identity_.node,
                                                   .boot = identity_.boot,
                                                   .features = {.highest = uint16_t{node::kFeatureLevelMax}},
                                                   .address = plan_.peer_listen.host,
                                                   .port = plan_.peer_listen.port,
                                                   .peers = peers_.wanted(),
                                                   .tls = tls.peer,
                                                   .is_known = [this](NodeId id) { return peers_.is_known(id); },
                                                   .on_tls_refused = note_refused("peer")}));
  descriptors_max_ = raise_descriptor_limit();
  connections_max_ = connections_max_of(descriptors_max_);
  const auto is_member_name = [this](std::string_view name) {
    return options_.peer_tls != net::TlsFiles() && peers_.has_name(name);
  };
  ASSIGN_OR_RETURN(server_, net::Server::listen(loop_, *this,
                                                {.address = options_.client_listen.host,
                                                 .port = options_.client_listen.port,
                                                 .is_member_name = is_member_name,
                                                 .connections_max = connections_max_,
                                                 .keep_alive = options_.keep_alive,
                                                 .page_hosts = page_hosts(),
                                                 .tls = tls.client,
                                                 .on_tls_refused = note_refused("client")}));
  if (options_.ops_listen) {
    ASSIGN_OR_RETURN(ops_server_, net::Server::listen(loop_, ops_service_,
                                                      {.address = options_.ops_listen->host,
                                                       .port = options_.ops_listen->port,
                                                       .connections_max = kOpsConnectionsMax,
                                                       .page_hosts = page_hosts()}));
  }
  bootstrap_ = std::make_unique<Bootstrap>(
      identity_.node, std::move(names), identity_.boot.value() << 16,
      Bootstrap::World{
          .send = [this](NodeId to, std::string frame) { links_->send(to, env::Lane::kConsensus, std::move(frame)); },
          .state = [this] { return bootstrap_state(); },
          .begin = [this](NodeId told_by) { begin_cluster(told_by); },
          .trouble = [this](NodeId peer) { return trouble_with(peer); }});
  generation_ = std::make_unique<Generation>(
      GenerationRecord{.number = found_ ? found_generation_.number : 0, .has_data = found_generation_.has_data},
      Generation::World{
          .send = [this](NodeId to, std::string frame) { links_->send(to, env::Lane::kConsensus, std::move(frame)); },
          .peers =
              [this] {
                std::vector<NodeId> peers;
                for (const net::PeerLinkState& link : links_->states()) peers.push_back(link.id);
                return peers;
              },
          .state = [this] { return replica_ == nullptr ? BootstrapState::kEmpty : bootstrap_state(); },
          .keep =
              [this](const GenerationRecord& record) {
                const Status written = write_generation(*disk_, record);
                if (!written) {
                  log_error("generation_not_written", "cannot note which cluster the data is of",
                            {{"error", written.error().message}});
                }
              }});
  round_trips_.emplace(identity_.boot.value() << 16, [this](NodeId to, std::string frame) {
    links_->send(to, env::Lane::kConsensus, std::move(frame));
  });
  conditions_ = std::make_unique<Conditions>(Conditions::World{
      .send = [this](NodeId to, std::string frame) { links_->send(to, env::Lane::kConsensus, std::move(frame)); },
      .own = [this] { return condition(); },
      .view = [this] { return view(); }});
  held_ports_.clear();
  return {};
}

// What can be wrong with a command line or a machine is found out first: a start that fails leaves nothing behind.
Status Wired::open() {
  ASSIGN_OR_RETURN(const Tls tls, load_tls());
  RETURN_IF_ERROR(hold_ports());
  RETURN_IF_ERROR(open_data());
  RETURN_IF_ERROR(listen(tls));
  admin_socket_.open(loop_, *this, options_.data);
  if (plan_.is_guessed) {
    log_warning("peer_url_guessed",
                "--peer-listen names every address of this machine: servers that are added later are told a guess. Say "
                "where they reach this one by --join NAME=HOST:PORT",
                {{"host", plan_.self.host}});
  }
  loop_.add_turn_end([this](Instant now) { end_turn(now); });
  loop_.set_deadline([this] { return next_deadline(); });
  warn_of_open_ports(options_, plan_);
  certificates_.tell(clock_.wall_milliseconds() / 1000, false);
  loop_.call_at(loop_.now() + kCertificateCheck, [this] { tell_certificates(); });
  loop_.post([this] {
    watch();
    if (found_) {
      generation_->note_data();
      start_replica(*std::exchange(found_, std::nullopt));
      if (is_cluster_of_its_own()) {
        log_warning(
            "alone_beside_join",
            "this server is a cluster of its own, which began without --join: the servers that --join names now "
            "are no members. Add them by `conclave member add`, or start this one with an empty directory");
      }
    } else if (is_added_) {
      log_info("waits_to_join", "waits for a leader to reach it: it must have been added (`conclave member add`)",
               {{"cluster", fmt::format("{:016x}", identity_.cluster.value())}});
    } else if (options_.join.empty() && !lost_) {
      begin_cluster(NodeId());
    } else {
      if (lost_) {
        log_info("waits_for_readmission", "waits for a leader to re-admit it");
      } else {
        log_info("waits_for_init", "waits for `conclave init`, asked once of any server");
      }
    }
    look_for_refusals();
  });
  return {};
}

ReadyInfo Wired::info() const {
  return {.name = options_.name,
          .client = {.host = options_.client_listen.host, .port = server_->port()},
          .peer = {.host = plan_.peer_listen.host, .port = links_->port()},
          .cluster = identity_.cluster,
          .alone = options_.join.empty() && !is_added_ && !is_one_of_many_,
          .waiting = waiting_ && (is_added_ || !options_.join.empty())};
}

void Wired::start_replica(node::FoundReplica found) {
  waiting_ = false;
  node::ReplicaOptions options;
  options.raft.group = kGroup;
  options.raft.self = identity_.node;
  options.raft.boot = identity_.boot;
  options.raft.seed = random_.next();
  options.snapshot_log_bytes = options_.snapshot_log_bytes;
  options.history = options_.history;
  log_info("started", "starts",
           {{"certainty", std::string(to_string(found.recovered.certainty))},
            {"term", fmt::format("{}", found.recovered.vote.term)},
            {"log_up_to", fmt::format("{}", found.recovered.last.index)},
            {"state_of", fmt::format("{}", found.recovered.snapshot.last.index)}});
  node::ReplicaWorld& world = *this;
  replica_ = std::make_unique<node::Replica>(options, std::move(found.recovered), std::move(found.keyspace), world);
  peers_.set_replica(*replica_);
  api::ServiceOptions api{.cluster = identity_.cluster, .self = identity_.node, .name = options_.name};
  const auto url = [this](const net::Address& address) {
    return fmt::format("{}://{}", options_.peer_tls == net::TlsFiles() ? "http" : "https", address.text());
  };
  api.client_urls = client_urls();
  api.peer_urls = {url(own_address())};
  for (const JoinEntry& server : plan_.servers) {
    for (const NodeId id : {node_id_of(server.name), address_id_of(server)}) {
      api.peers.push_back({.id = id, .name = server.name, .peer_urls = {url(server.address())}});
    }
  }
  std::erase_if(api.peers, [this](const api::MemberAttributes& peer) { return peer.id == identity_.node; });
  api.version = options_.etcd_version;
  api.watch_progress_interval = options_.watch_progress_interval;
  api.seed = random_.next();
  api.build_version = build_version();
  api.build_commit = build_commit();
  api.status = ask_status_;
  api.decided = log_decision;
  api.access.audit = log_audit;
  api.access.run_in_background = std::bind_front(&BackgroundThread::run, &background_);
  api.disk = [this] { return disk_metrics(); };
  api.network = [this] { return network_metrics(); };
  api.process = [this] {
    api::ProcessMetrics metrics = process_metrics();
    metrics.start_seconds = started_at_ms_ / 1000;
    metrics.descriptors_max = descriptors_max_;
    metrics.descriptors_open = descriptors_.count(server_->connections());
    metrics.log_lines_dropped = log_lines_dropped();
    return metrics;
  };
  service_ = std::make_unique<api::Service>(api, *replica_, clock_);
  replica_->set_clients(*service_);
  replica_->start(loop_.now());
  if (disk_full_) replica_->on_storage(loop_.now(), node::SpaceChanged{.full = true});
  for (const net::PeerLinkState& link : links_->states()) {
    if (link.connected) replica_->on_link_up(loop_.now(), link.id);
  }
}

net::Address Wired::own_address() const {
  return {.host = plan_.self.host, .port = plan_.self.port == 0 ? links_->port() : plan_.self.port};
}

std::vector<std::string> Wired::client_urls() const {
  if (!plan_.client_urls.empty()) return plan_.client_urls;
  const std::string machine = machine_name();
  const ClientUrl found = default_client_url({.is_tls = options_.client_tls != net::TlsFiles(),
                                              .host = options_.client_listen.host,
                                              .port = server_->port(),
                                              .peer_host = plan_.is_guessed ? "" : plan_.self.host,
                                              .machine_name = machine});
  if (found.is_guessed) {
    log_warning("client_url_guessed",
                "--client-listen names every address of this machine, which no client can dial: members' lists tell "
                "clients a guess. Say where they reach this server by --client-advertise",
                {{"url", found.url}});
  }
  return {found.url};
}

std::vector<std::string> Wired::page_hosts() const {
  std::vector<std::string> hosts = options_.allowed_hosts;
  hosts.push_back(options_.client_listen.host);
  for (const std::string& url : plan_.client_urls) {
    const auto address = net::parse_address(api::address_of_url(url).value_or(""));
    if (address) hosts.push_back(address->host);
  }
  return hosts;
}

// ---- A new cluster, or a new disk ----

BootstrapState Wired::bootstrap_state() const {
  if (lost_ || is_added_) return BootstrapState::kLed;
  if (replica_ == nullptr) return BootstrapState::kEmpty;
  return replica_->raft().status().term > Term(1) ? BootstrapState::kLed : BootstrapState::kBegun;
}

bool Wired::is_complete() const {
  if (replica_ == nullptr || !replica_->raft().status().leader.is_set()) return false;
  return std::ranges::all_of(replica_->raft().membership().members(), [this](const Member& member) {
    return std::as_const(*replica_).keyspace().record(api::member_record_key(member.id)) != nullptr;
  });
}

// `said_by`: the server that answers as if a cluster had begun; empty: this one.
std::string Wired::why_nothing_began(const std::string& said_by) const {
  if (is_added_) return "this server waits for the leader of a running cluster: add it with `conclave member add`";
  return fmt::format(
      "no cluster has begun, and none can: {} has data of a cluster, or had data that is lost, and no leader is there. "
      "`conclave recover plan` says what its directory still holds. Where nobody needs that, start it with an empty "
      "directory, then ask again",
      said_by.empty() ? options_.name : said_by);
}

bool Wired::is_cluster_of_its_own() const {
  return replica_ != nullptr && !is_added_ && plan_.servers.size() > 1 &&
         replica_->raft().membership().members().size() == 1 && identity_.cluster != cluster_id_of(plan_.servers);
}

void Wired::begin_cluster(NodeId told_by) {
  if (!waiting_ || beginning_) return;
  beginning_ = true;
  // Before the first entry: whoever has data knows of which cluster it is.
  generation_->begin(told_by, random_.next());
  storage_->add(node::PersistJob{.group = kGroup,
                                 .sequence = WriteSequence(1),
                                 .batch = node::Storage::bootstrap_batch(kGroup, identity_.node, first_membership_)});
}

// A leader writes to this server as to a member: it was added; or the cluster is there and this server's disk is new.
// Should init be under way, its word comes first.
void Wired::join_after_a_while(NodeId leader) {
  if (joining_ || beginning_) return;
  joining_ = true;
  loop_.call_at(is_added_ ? loop_.now() : loop_.now() + kJoinDelay, [this, leader] {
    if (replica_ != nullptr || beginning_) return;
    if (is_added_) {
      log_info("joined", "a leader reaches this server: it joins the cluster");
    } else {
      log_warning("disk_lost",
                  "a leader knows this server as a member, but its directory is empty: asks to be re-admitted");
      lost_ = true;
    }
    peers_.expect_added();
    generation_->join(leader);
    node::FoundReplica found{.recovered = {.group = kGroup}, .keyspace = std::make_unique<keyspace::Keyspace>()};
    start_replica(std::move(found));
  });
}

// ---- Members ----

void Wired::follow_members(Instant now) {
  const raft::Raft& raft = replica_->raft();
  const Membership& newest = raft.membership();
  const Membership& applied = peers_.applied_membership();
  const bool settled = peers_.is_settled();
  if (settled == linked_.settled && linked_.records == service_->member_records_version() && newest == linked_.newest &&
      applied == linked_.applied) {
    return;
  }
  linked_ = {.newest = newest, .applied = applied, .records = service_->member_records_version(), .settled = settled};
  if (settled) peers_.settle();
  links_->set_peers(peers_.wanted());
  for (const net::PeerLinkState& link : links_->states()) {
    if (link.connected) introduce(link.id);
  }
  if (applied.contains(identity_.node)) {
    was_member_ = true;
    removed_until_ = kNever;
  } else if (was_member_ && !newest.contains(identity_.node) && removed_until_ == kNever) {
    removed_until_ = now + kRemovedPatience;
    loop_.call_at(removed_until_, [this] { leave_if_removed(); });
  }
}

void Wired::introduce(NodeId to) {
  const bool settled = peers_.is_settled();
  links_->send(to, env::Lane::kConsensus,
               settled ? encode_introduction(peers_.wanted()) : encode_whereabouts(own_address()));
}

net::PeerAddress Wired::place_of(NodeId peer) const {
  const std::vector<net::PeerAddress> peers = peers_.wanted();
  const auto found = std::ranges::find(peers, peer, &net::PeerAddress::id);
  return found == peers.end() ? net::PeerAddress{.id = peer} : *found;
}

Bootstrap::Trouble Wired::trouble_with(NodeId peer) const {
  const std::vector<net::PeerLinkState> links = links_->states();
  const auto link = std::ranges::find(links, peer, &net::PeerLinkState::id);
  if (link == links.end()) return {};
  return {.why = why_unmet(*link, place_of(peer)), .refusals = is_refused_for_good(*link) ? link->refusals : 0};
}

void Wired::tell_unmet(Instant now) {
  const std::vector<net::PeerLinkState> links = links_->states();
  for (const net::PeerLinkState& link : unmet_peers_.look(now, links)) {
    const net::PeerAddress place = place_of(link.id);
    // Before a leader is heard a server is looked for under both ids that it may have.
    const bool has_another_id = std::ranges::any_of(links, [&](const net::PeerLinkState& other) {
      return other.connected && !place.name.empty() && place_of(other.id).name == place.name;
    });
    if (has_another_id) continue;
    const std::string why = why_unmet(link, place);
    const LogFields fields = {{"member", fmt::format("{:x}", link.id.value())}, {"name", place.name}, {"why", why}};
    if (link.is_heard) {
      log_warning(
          "peer_moved",
          "another server reaches this one and is not found where it is looked for. If it has moved, say where it "
          "is now: in its own --join, or by `conclave member update NAME=HOST:PORT`",
          fields);
    } else {
      log_warning("peer_not_reached", "another server is not reached", fields);
    }
  }
}

void Wired::tell_lost(Instant now) {
  const auto name = [this](NodeId id) {
    const std::string known = place_of(id).name;
    return known.empty() ? fmt::format("{:x}", id.value()) : known;
  };
  const LostPeers::News news = lost_peers_.look(now, links_->states());
  for (const NodeId id : news.lost) {
    log_warning("member_lost", "another server is not reached any more",
                {{"name", name(id)}, {"why", trouble_with(id).why}});
  }
  for (const auto& [id, after] : news.back) {
    log_info("member_back", "another server is reached again",
             {{"name", name(id)}, {"after_ms", fmt::format("{}", to_milliseconds(after))}});
  }
}

void Wired::tell_certificates() {
  certificates_.tell(clock_.wall_milliseconds() / 1000, true);
  loop_.call_at(loop_.now() + kCertificateCheck, [this] { tell_certificates(); });
}

v1::ServerCondition Wired::condition() const {
  v1::ServerCondition condition;
  condition.set_build(build_text());
  const wal::WriteGauge& writes = storage_->gauge();
  const Duration write = std::max(writes.last(), writes.running_for(loop_.now()));
  condition.set_disk_us(static_cast<uint32_t>(std::chrono::duration_cast<std::chrono::microseconds>(write).count()));
  condition.set_disk_full(disk_full_ || storage_->space().snapshot_waits());
  for (const api::CertificateMetrics& each : certificates_.all()) {
    v1::Certificate& certificate = *condition.add_certificates();
    certificate.set_file(each.file);
    certificate.set_ends(each.ends);
  }
  return condition;
}

v1::StatusResponse Wired::view() {
  const std::vector<net::PeerLinkState> links = links_->states();
  return view_of({.now = loop_.now(),
                  .wall_seconds = clock_.wall_milliseconds() / 1000,
                  .identity = identity_,
                  .replica = replica_.get(),
                  .waits_for = replica_    ? WaitsFor::kNothing
                               : is_added_ ? WaitsFor::kAddition
                               : lost_     ? WaitsFor::kReadmission
                                           : WaitsFor::kInit,
                  .peers = peers_,
                  .links = links,
                  .conditions = *conditions_,
                  .generation = *generation_,
                  .own = condition(),
                  .alarms = service_ ? service_->alarms().standing() : std::span<const api::Alarm>()});
}

void Wired::ask_status(std::function<void(const v1::StatusResponse&)> answer) {
  const NodeId leader = replica_ ? replica_->raft().status().leader : NodeId();
  if (!leader.is_set() || leader == identity_.node) return answer(view());
  conditions_->ask(loop_.now(), leader, [this, answer = std::move(answer)](std::optional<v1::StatusResponse> leaders) {
    answer(leaders ? *leaders : view());
  });
}

void Wired::leave_if_removed() {
  if (loop_.now() < removed_until_) return;
  log_warning("removed", "this server was removed from the cluster: it ends");
  identity_.removed = true;
  if (const Status written = write_identity(*disk_, identity_); !written) {
    log_error("identity_not_written", "cannot note that this server was removed", {{"error", written.error().message}});
  }
  stop();
}

// Whether this server was removed while it was away. The last configuration it applied was committed, so of every
// majority of its voters one has it, and does not know a member of it only because a later one was committed without
// it.
bool Wired::is_refused_by_majority() const {
  if (replica_ == nullptr || peers_.is_settled()) return false;
  const Membership& membership = peers_.applied_membership();
  if (membership.is_joint() || !membership.contains(identity_.node)) return false;
  size_t voters = 0;
  size_t refusals = 0;
  const std::vector<net::PeerLinkState> links = links_->states();
  for (const Member& member : membership.members()) {
    if (member.role != MemberRole::kVoter) continue;
    ++voters;
    const auto link = std::ranges::find(links, member.id, &net::PeerLinkState::id);
    if (link != links.end() && !link->connected && link->refusals > 0 && link->refusal == net::PeerVerdict::kStranger) {
      ++refusals;
    }
  }
  return refusals > voters / 2;
}

void Wired::look_for_refusals() {
  for (const net::PeerLinkState& link : links_->states()) {
    if (told_features_ || link.refusals == 0 || link.refusal != net::PeerVerdict::kFeatures) continue;
    told_features_ = true;
    log_error("builds_apart", "this build and another server's know no feature level in common",
              {{"member", fmt::format("{:x}", link.id.value())}});
  }
  if (is_refused_by_majority()) {
    removed_until_ = loop_.now();
    leave_if_removed();
    return;
  }
  if (!peers_.is_settled() && !told_refusal_) {
    for (const net::PeerLinkState& link : links_->states()) {
      if (link.refusals == 0 || link.refusal != net::PeerVerdict::kStranger) continue;
      told_refusal_ = true;
      log_warning(
          "unknown_to_others",
          "other servers do not know this one as a member: it was removed while it was away, or is not added yet "
          "(`conclave member add`)");
      break;
    }
  }
  loop_.call_at(loop_.now() + kRefusalCheck, [this] { look_for_refusals(); });
}

// ---- Turns ----

void Wired::deliver(std::vector<node::StorageResult> results) {
  const Instant now = loop_.now();
  for (node::StorageResult& result : results) {
    if (const auto* changed = std::get_if<node::SpaceChanged>(&result)) {
      disk_full_ = changed->full;
      if (disk_full_) {
        log_warning("disk_full", "the disk has no space for another segment of the log");
      } else {
        log_info("disk_has_space", "the disk has space for the log again");
      }
    }
    if (replica_ != nullptr) {
      replica_->on_storage(now, std::move(result));
    } else if (beginning_ && std::holds_alternative<node::Persisted>(result)) {
      log_info("cluster_begun", options_.join.empty() ? "a new cluster of this server alone" : "a new cluster begins");
      generation_->note_data();
      start_replica({.recovered = node::Storage::bootstrap_state(kGroup, identity_.node, first_membership_),
                     .keyspace = std::make_unique<keyspace::Keyspace>()});
      generation_->look();
      bootstrap_->begun();
    }
  }
}

void Wired::watch() {
  if (const auto line = slow_writes_.look(clock_.now(), storage_->gauge())) log_warning("slow_write", *line);
  if (const auto line = crowded_ports_.look(loop_.now(), server_->port_counts(), links_->port_counts())) {
    log_warning("connections_refused", *line);
  }
  tell_unmet(loop_.now());
  tell_lost(loop_.now());
  generation_->look();
  conditions_->look(loop_.now(), links_->states());
  round_trips_->look(loop_.now(), links_->states());
  loop_.call_at(loop_.now() + kWatchInterval, [this] { watch(); });
}

api::DiskMetrics Wired::disk_metrics() {
  static_assert(api::DiskMetrics::kBounds == wal::WriteGauge::kBounds);
  const auto seconds = [](Duration duration) { return std::chrono::duration<double>(duration).count(); };
  const wal::WriteGauge& writes = storage_->gauge();
  const wal::SpaceGauge& space = storage_->space();
  api::DiskMetrics metrics{.live_bytes = space.live_bytes(),
                           .spare_bytes = space.spare_bytes(),
                           .full = space.full(),
                           .last_write_seconds = seconds(writes.last()),
                           .running_write_seconds = seconds(writes.running_for(clock_.now())),
                           .write_seconds_sum = seconds(writes.sum())};
  for (size_t i = 0; i < metrics.writes.size(); ++i) metrics.writes[i] = writes.count(i);
  return metrics;
}

api::NetworkMetrics Wired::network_metrics() const {
  return {.connections = server_->connections(),
          .connections_max = connections_max_,
          .client = server_->port_counts(),
          .peer = links_->port_counts(),
          .tls = server_->tls_counts(),
          .peers = links_->states(),
          .round_trips = round_trips_->metrics(),
          .certificates = certificates_.all()};
}

void Wired::end_turn(Instant now) {
  bootstrap_->tick(now);
  if (replica_ != nullptr) {
    replica_->tick(now);
    replica_->flush(now);
    follow_members(now);
  }
  // The peers and the disk first: they are what a request waits for. The peers before the disk, whose thread may take
  // this one's processor as soon as it wakes.
  links_->flush();
  storage_->submit();
  if (service_ != nullptr) {
    service_->turn_end(now);
    changes_.look(now, *replica_, service_->role(), service_->alarms().standing());
    work_at_leisure();
  }
  server_->flush();
  admin_socket_.flush();
  if (ops_server_) ops_server_->flush();
}

// The service's large reads, piece by piece.
void Wired::work_at_leisure() {
  if (works_at_leisure_ || !service_->has_leisure_work()) return;
  works_at_leisure_ = true;
  loop_.at_leisure([this] {
    works_at_leisure_ = false;
    service_->work_at_leisure();
    work_at_leisure();
  });
}

Instant Wired::next_deadline() const {
  Instant deadline = bootstrap_->next_deadline();
  if (replica_ == nullptr) return deadline;
  if (replica_->has_work() || service_->has_work()) return loop_.now();
  return std::min({deadline, replica_->next_deadline(), service_->next_deadline()});
}

void Wired::on_frame(NodeId from, ByteView frame) {
  if (!frame.empty() && frame.front() == kGenerationFrame) {
    if (generation_->on_frame(from, frame)) {
      log_error("data_of_another_cluster",
                "another server's data and this one's are of two clusters that began with the same --join: they do not "
                "listen to each other. Start the one whose data is older with an empty directory",
                {{"member", fmt::format("{:x}", from.value())}, {"name", place_of(from).name}});
    }
    return;
  }
  // How a cluster begins is told to all.
  if (generation_->is_other(from) && !frame.empty() && frame.front() != kBootstrapFrame) return;
  if (!frame.empty() && frame.front() == kConditionFrame) {
    conditions_->on_frame(loop_.now(), from, frame);
    return;
  }
  conditions_->note_heard(loop_.now(), from);
  if (!frame.empty() && frame.front() == kBootstrapFrame) {
    bootstrap_->on_frame(from, frame);
    return;
  }
  if (!frame.empty() && frame.front() == kIntroductionFrame) {
    if (peers_.on_introduction(frame)) links_->set_peers(peers_.wanted());
    return;
  }
  if (!frame.empty() && frame.front() == kWhereaboutsFrame) {
    if (peers_.on_whereabouts(from, frame)) links_->set_peers(peers_.wanted());
    return;
  }
  if (!frame.empty() && frame.front() == kPingFrame) {
    round_trips_->on_frame(loop_.now(), from, frame);
    return;
  }
  if (replica_ != nullptr) {
    replica_->on_frame(loop_.now(), from, frame);
  } else if (node::is_from_leader(frame)) {
    join_after_a_while(from);
  }
}

void Wired::on_link_up(NodeId peer) {
  generation_->on_link_up(peer);
  round_trips_->on_link_up(loop_.now(), peer);
  introduce(peer);
  conditions_->on_link_up(peer);
  if (replica_ != nullptr) replica_->on_link_up(loop_.now(), peer);
}

void Wired::on_link_broken(NodeId peer) {
  if (replica_ != nullptr) replica_->on_link_broken(loop_.now(), peer);
}

// Nothing it holds is to be believed, so nothing is handed over or finished either.
void Wired::on_diverged(LogIndex index) {
  log_error("state_differs",
            "this server's state is not what a majority of the servers has: its memory or disk is at fault, or it runs "
            "another version. It ends. To have it copied from the others, start it with an empty data directory",
            {{"after_entry", fmt::format("{}", index)}});
  identity_.diverged_at = index;
  if (const Status written = write_identity(*disk_, identity_); !written) {
    log_error("identity_not_written", "cannot note that this server's state differs",
              {{"error", written.error().message}});
  }
  log_flush();
  std::_Exit(kDivergedExit);
}

// Nothing is lost: a build that knows the level goes on where this one ended.
void Wired::on_outdated(uint64_t level) {
  log_error(
      "outdated",
      "this build does not know the cluster's feature level: it cannot follow what the others write, and ends. Start "
      "this server with the version that the others run",
      {{"level", level == 0 ? "unknown" : fmt::format("{}", level)},
       {"known", fmt::format("{}", node::kFeatureLevelMax)}});
  log_flush();
  std::_Exit(kOutdatedExit);
}

// ---- Clients ----

std::unique_ptr<net::CallHandler> Wired::open(net::ServerCall& call) {
  if (call.path() == kInitPath) return std::make_unique<Init>(*this, call);
  if (service_ != nullptr) return service_->open(call);
  // A server without data knows no users, and its operator needs to see what it waits for.
  if (call.path() == api::kClusterStatusPath) return api::make_cluster_status_call(call, ask_status_);
  const std::string why = is_added_ ? "this server waits for a leader to reach it: add it with `conclave member add`"
                          : lost_   ? "this server lost its data and waits to be re-admitted"
                                    : "the cluster has not begun: run `conclave init` once";
  // Clients of conclave.v1 tell by its word that nothing was done, and ask again.
  if (call.path().starts_with("/conclave.v1.")) {
    return std::make_unique<Refuse>(
        call, api::status_of(api::session_error(keyspace::GrpcCode::kUnavailable, api::kNoQuorumReason, why)));
  }
  return std::make_unique<Refuse>(call, net::GrpcStatus{.code = kGrpcUnavailable, .message = why});
}

void Wired::on_http(const net::HttpRequest& request, std::function<void(net::HttpResponse)> answer) {
  if (service_ != nullptr) {
    service_->on_http(request, std::move(answer));
    return;
  }
  const std::string_view path = std::string_view(request.target).substr(0, request.target.find('?'));
  // An orchestrator restarts servers that are not alive: it must not do so while they wait for `conclave init`.
  if (path.starts_with("/livez")) return answer({.body = "ok\n"});
  if (path == "/v1/cluster/status" && request.method == "POST") {
    return answer({.content_type = "application/json", .body = api::json_of(view())});
  }
  answer(
      {.status = 503, .content_type = "application/json", .body = R"({"health":"false","reason":"NOT INITIALISED"})"});
}

// ---- Running and ending ----

void Wired::run() {
  loop_.run();
  // No more frames or calls reach what is about to go.
  log_info("ended", "ended");
  log_flush();
}

void Wired::stop() {
  const int before = stops_.fetch_add(1);
  if (before > 0) {
    loop_.stop();
    return;
  }
  loop_.post([this] {
    log_info("ending", "hands leadership over, finishes what is in flight");
    server_->drain();
    admin_socket_.drain();
    if (replica_ != nullptr) replica_->retire(loop_.now());
    hand_over(loop_.now() + kHandOverMax);
  });
}

void Wired::reload(const Reload& reload) {
  // Read here, so that no file is waited for on the loop.
  Result<Tls> loaded = load_tls();
  if (!loaded) {
    log_error("reload_refused", "reload refused, what was loaded stays", {{"error", loaded.error().message}});
    return;
  }
  loop_.post([this, tls = std::move(*loaded), reload] {
    if (tls.client) {
      server_->set_tls(tls.client);
      certificates_.set("client", *tls.client);
    }
    if (tls.peer) {
      links_->set_tls(tls.peer);
      certificates_.set("peer", *tls.peer);
    }
    certificates_.tell(clock_.wall_milliseconds() / 1000, false);
    LogFields fields = {{"log_level", std::string(to_string(reload.log_level))}};
    if (!reload.for_next_start.empty()) {
      fields.push_back({"for_next_start", fmt::format("{}", fmt::join(reload.for_next_start, ","))});
    }
    // Told under the level that tells more: who quietens the log sees that it was done.
    const bool is_quieter = reload.log_level > log_level();
    if (!is_quieter) set_log_level(reload.log_level);
    log_info("reloaded",
             tls.client || tls.peer ? "the log's level; certificates, for new connections" : "the log's level", fields);
    set_log_level(reload.log_level);
  });
}

void Wired::hand_over(Instant give_up) {
  const bool leads = replica_ != nullptr && replica_->can_hand_over();
  const Instant now = loop_.now();
  const bool is_asked = server_->queued_bytes() > 0 || (service_ != nullptr && service_->unary_calls_open() > 0);
  const bool busy = leads || is_asked || (replica_ != nullptr && replica_->writes_pending() > 0);
  if (busy && now < give_up) {
    loop_.call_at(now + std::chrono::milliseconds(10), [this, give_up] { hand_over(give_up); });
    return;
  }
  server_->hang_up();
  admin_socket_.hang_up();
  end_with_connections(now + kHangUpMax);
}

void Wired::end_with_connections(Instant give_up) {
  const Instant now = loop_.now();
  if (server_->connections() + admin_socket_.connections() == 0 || now >= give_up) {
    loop_.stop();
    return;
  }
  loop_.call_at(now + std::chrono::milliseconds(10), [this, give_up] { end_with_connections(give_up); });
}

}  // namespace

Result<std::unique_ptr<Server>> Server::start(const ServerOptions& options) {
  ASSIGN_OR_RETURN(Plan plan, plan_start(options));
  auto server = std::make_unique<Wired>(options, std::move(plan));
  const Status opened = server->open();
  // What was found on the way is part of why.
  if (!opened) log_flush();
  RETURN_IF_ERROR(opened);
  return server;
}

}  // namespace conclave::server
