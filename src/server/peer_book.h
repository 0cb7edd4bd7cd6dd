// PeerBook: who the other servers are and where each is reached. By the newest configuration and what its members have
// published; before a leader is heard by --join, and by what others tell that know more (introduction.h).
#pragma once

#include <map>
#include <string>
#include <vector>

#include "net/peer_links.h"
#include "node/replica.h"
#include "server/identity.h"

namespace conclave::server {

class PeerBook {
 public:
  // `servers`: of --join. `self`: this server's name there.
  PeerBook(std::vector<JoinEntry> servers, std::string self) : servers_(std::move(servers)), name_(std::move(self)) {}

  void set_self(NodeId self) { self_ = self; }
  // From when it runs; it must outlive this.
  void set_replica(const node::Replica& replica) { replica_ = &replica; }
  // The cluster has begun, and so may have members that were added: their ids are made of their addresses.
  void expect_added() { expects_added_ = true; }

  // Members have a leader, and this server is one of them: what --join says does not count any more.
  [[nodiscard]] bool is_settled() const;
  // To be called when that has come true.
  void settle();

  [[nodiscard]] std::vector<net::PeerAddress> wanted() const;
  // Whether a server without TLS may link to this one.
  [[nodiscard]] bool is_known(NodeId id) const;
  // As it has published it; empty if it has not.
  [[nodiscard]] std::string name_of(NodeId id) const;
  // Whether this server, or one that it links to, has this name.
  [[nodiscard]] bool has_name(std::string_view name) const;
  // While a snapshot is being loaded what is applied is older than any configuration still known.
  [[nodiscard]] const Membership& applied_membership() const;

  // True if wanted() may be another one now.
  [[nodiscard]] bool on_introduction(ByteView frame);
  [[nodiscard]] bool on_whereabouts(NodeId from, ByteView frame);

 private:
  [[nodiscard]] const JoinEntry* join_entry_of(NodeId id) const;
  [[nodiscard]] std::optional<net::PeerAddress> address_of(NodeId id) const;

  const std::vector<JoinEntry> servers_;  // sorted by name
  const std::string name_;
  NodeId self_;
  const node::Replica* replica_ = nullptr;
  bool expects_added_ = false;
  bool heard_leader_ = false;            // in this life
  std::vector<net::PeerAddress> told_;   // by the newest introduction, while there is no leader
  std::map<NodeId, net::Address> says_;  // of itself, at the newest link
};

}  // namespace conclave::server
