// PeerNetwork owns the links to the other servers. It keeps them in step with the membership, exchanges addresses with
// the peers, measures round trips, and logs peers that cannot be reached. It is used on the loop's thread.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_links.h"
#include "server/formation/formation.h"
#include "server/peers/peer_directory.h"
#include "server/peers/round_trips.h"
#include "server/peers/unreachable_peers.h"
#include "server/plan.h"

namespace conclave::server {

class PeerNetwork {
 public:
  // `plan` and `identity` must outlive this object.
  PeerNetwork(const StartupPlan& plan, const Identity& identity);
  PeerNetwork(const PeerNetwork&) = delete;
  PeerNetwork& operator=(const PeerNetwork&) = delete;

  // Opens the peer port. Only directory() may be called before this has succeeded. `tls` is null for plaintext.
  // `formation` must outlive the links.
  [[nodiscard]] Status listen(net::Loop& loop, env::NetworkReceiver& receiver, Formation& formation,
                              std::shared_ptr<const net::TlsContext> tls, net::OnTlsRefused on_tls_refused);
  // Opens all links again, after this empty server has taken the ids that a running cluster knows it by.
  void on_identity_adopted();

  [[nodiscard]] PeerDirectory& directory() { return directory_; }
  [[nodiscard]] net::PeerLinks& links() { return *links_; }
  void send_control_frame(NodeId to, std::string frame) { links_->send(to, env::Lane::kConsensus, std::move(frame)); }

  void on_link_up(Instant now, NodeId peer);
  // Handles frames with addresses and pings. Returns false for any other frame.
  [[nodiscard]] bool on_frame(Instant now, NodeId from, ByteView frame);
  // Updates the links if the membership, the leader or the members' published addresses have changed.
  void sync_with_membership(const Membership& newest, NodeId leader, uint64_t records_version);
  // Called periodically to send pings and to log unreachable peers.
  void poll(Instant now);

  // Returns the address at which the other servers reach this one.
  [[nodiscard]] net::Address own_address() const;
  [[nodiscard]] net::PeerAddress address_of(NodeId peer) const;
  [[nodiscard]] Bootstrap::LinkProblem link_problem(NodeId peer) const;
  [[nodiscard]] std::vector<api::RoundTripMetrics> round_trip_metrics() const { return round_trips_.metrics(); }
  // Each of the next two functions logs at most once per process.
  void log_incompatible_peer();
  void log_refusal_as_non_member();

 private:
  // The state from which the current set of links was computed.
  struct LinkInputs {
    Membership newest;
    Membership committed;
    NodeId leader;
    uint64_t records = 0;
    bool is_member_with_leader = false;
  };

  void on_call(const net::PeerHello& hello);
  void announce_addresses(NodeId to);
  void log_unreachable_peers(Instant now);
  void log_lost_peers(Instant now);

  const StartupPlan& plan_;
  const Identity& identity_;
  PeerDirectory directory_;
  LinkInputs link_inputs_;
  UnreachablePeerTracker unreachable_peers_;
  LostPeerTracker lost_peers_;
  bool has_logged_refusal_ = false;
  bool has_logged_incompatibility_ = false;
  std::unique_ptr<net::PeerLinks> links_;
  RoundTripMonitor round_trips_;
};

}  // namespace conclave::server
