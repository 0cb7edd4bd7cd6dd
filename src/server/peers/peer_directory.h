// PeerDirectory knows the other servers and their addresses. It uses the latest configuration and the addresses that
// the members have published. Until a leader is known, it also uses --join and the addresses that peers announce.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "net/peer/peer_links.h"
#include "node/replica.h"
#include "server/data/identity.h"

namespace conclave::server {

class PeerDirectory {
 public:
  // `servers` is the --join list, and `self` is this server's name in it.
  PeerDirectory(std::vector<JoinEntry> servers, std::string self)
      : join_list_(std::move(servers)), self_name_(std::move(self)) {}

  void set_self(NodeId self) { self_ = self; }
  // Called when the replica starts. The replica must outlive all later calls.
  void set_replica(const node::Replica& replica) { replica_ = &replica; }
  // Notes that the cluster already exists, so it may have added members, whose ids derive from their addresses.
  void expect_added_members() { expects_added_members_ = true; }
  // Notes that this server belongs to a cluster whose members it cannot know, and which its --join may not name.
  void expect_unlisted_members() { expects_unlisted_members_ = true; }
  // Notes that this server has probably missed the addition of that one. It has no effect while there is a leader.
  void expect_peer(NodeId id);

  // Returns whether this server is a member and knows a leader. From then on --join only helps to find that leader.
  [[nodiscard]] bool is_member_with_leader() const;
  // Call this when is_member_with_leader() has become true.
  void on_leader_known();

  [[nodiscard]] std::vector<net::PeerAddress> peers_to_link() const;
  // Returns whether to accept a link from this server (formation/admission.h).
  [[nodiscard]] bool is_known(NodeId id) const;
  [[nodiscard]] bool is_recorded_as_removed(NodeId id) const;
  // Returns what a server that calls itself `id` is to this cluster. A restored server derives that id from its name.
  [[nodiscard]] net::PeerStanding standing_of(NodeId id) const;
  // Returns the name that the member has published, or an empty string.
  [[nodiscard]] std::string name_of(NodeId id) const;
  // Returns whether this server or one of its peers has this name.
  [[nodiscard]] bool has_name(std::string_view name) const;
  // Returns whether there are other members, and --join leads to none of them.
  [[nodiscard]] bool is_join_list_outdated() const;
  // The applied one would list long removed servers while a starting server replays its log.
  [[nodiscard]] const Membership& committed_membership() const;

  // These return true if the result of peers_to_link() may have changed.
  [[nodiscard]] bool on_call(NodeId from);
  [[nodiscard]] bool on_member_addresses(ByteView frame);
  [[nodiscard]] bool on_peer_address(NodeId from, ByteView frame);

 private:
  [[nodiscard]] const JoinEntry* join_entry_of(NodeId id) const;
  [[nodiscard]] std::optional<net::PeerAddress> address_of(NodeId id) const;

  const std::vector<JoinEntry> join_list_;  // sorted by name
  const std::string self_name_;
  NodeId self_;
  const node::Replica* replica_ = nullptr;
  bool expects_added_members_ = false;
  bool expects_unlisted_members_ = false;
  std::set<NodeId> expected_peers_;
  // Servers at an address in --join that have called under a later id than the first of that address, the newest last.
  std::vector<NodeId> successors_;
  bool has_seen_leader_ = false;  // since this process started
  std::vector<net::PeerAddress>
      announced_members_;  // the addresses that peers have listed; used while there is no leader
  std::map<NodeId, net::Address> self_reported_addresses_;  // the address that each peer last announced for itself
};

}  // namespace conclave::server
