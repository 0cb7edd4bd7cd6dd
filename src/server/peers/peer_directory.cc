#include "server/peers/peer_directory.h"

#include <algorithm>
#include <utility>

#include "api/cluster/members.h"
#include "node/membership/removals.h"
#include "server/formation/admission.h"
#include "server/peers/address_frames.h"

namespace conclave::server {

bool PeerDirectory::is_member_with_leader() const {
  if (replica_ == nullptr || !replica_->raft().membership().contains(self_)) return false;
  // A server that is far behind has no address for a leader that was added since, and must still reply to it.
  const NodeId leader = replica_->raft().status().leader;
  return leader.is_set() && (replica_->raft().membership().contains(leader) || committed_membership().contains(leader));
}

void PeerDirectory::expect_peer(NodeId id) {
  if (!is_member_with_leader() && expected_peers_.size() < kMembersMax) expected_peers_.insert(id);
}

void PeerDirectory::on_leader_known() {
  has_seen_leader_ = true;
  expects_unlisted_members_ = false;
  announced_members_.clear();
  expected_peers_.clear();
  successors_.clear();
}

const Membership& PeerDirectory::committed_membership() const {
  const raft::Raft& raft = replica_->raft();
  return raft.membership_at(std::max(raft.commit(), raft.snapshot().last.index));
}

std::string PeerDirectory::name_of(NodeId id) const {
  const auto record = replica_ == nullptr ? std::nullopt : api::member_record(replica_->keyspace(), id);
  return record ? record->name() : std::string();
}

bool PeerDirectory::has_name(std::string_view name) const {
  return name == self_name_ || std::ranges::count(peers_to_link(), name, &net::PeerAddress::name) > 0;
}

bool PeerDirectory::is_join_list_outdated() const {
  if (!is_member_with_leader()) return false;
  const std::vector<net::PeerAddress> peers = peers_to_link();
  return !peers.empty() && std::ranges::none_of(peers, [this](const net::PeerAddress& peer) {
    const auto entry = std::ranges::find(join_list_, peer.name, &JoinEntry::name);
    if (entry == join_list_.end()) return false;
    // A successor may have taken over the name, at another address.
    return peer.id == node_id_of(entry->name) || peer.id == node_id_from_address(*entry) ||
           (peer.host == entry->host && peer.port == entry->port);
  });
}

const JoinEntry* PeerDirectory::join_entry_of(NodeId id) const {
  // The name comes first, because another member may run at the address from which this one has its id.
  auto found = std::ranges::find(join_list_, name_of(id), &JoinEntry::name);
  if (found != join_list_.end()) return &*found;
  found = std::ranges::find_if(join_list_, [id](const JoinEntry& entry) {
    return node_id_of(entry.name) == id || is_id_for_address(id, node_id_from_address(entry));
  });
  return found == join_list_.end() ? nullptr : &*found;
}

// The published address is preferred while the cluster works. At startup, --join is preferred: the servers may all have
// moved, and cannot publish new addresses without a leader.
std::optional<net::PeerAddress> PeerDirectory::address_of(NodeId id) const {
  std::optional<net::PeerAddress> joined;
  if (const JoinEntry* entry = join_entry_of(id)) {
    joined = {.id = id, .host = entry->host, .port = entry->port, .name = entry->name};
  }
  if (joined && !has_seen_leader_) return joined;
  const auto record = replica_ == nullptr ? std::nullopt : api::member_record(replica_->keyspace(), id);
  if (!record || record->peerurls().empty()) return joined;
  const auto text = api::address_of_url(record->peerurls(0));
  const auto address = net::parse_address(text.value_or(""));
  if (!address) return joined;
  const std::string name = record->name().empty() && joined ? joined->name : record->name();
  net::PeerAddress published{.id = id, .host = address->host, .port = address->port, .name = name};
  // This server's state may be from before the leader moved, and it gets a newer one only if its answers arrive.
  if (joined && id == replica_->raft().leader() && (joined->host != address->host || joined->port != address->port)) {
    published.alternate_address = net::Address{.host = joined->host, .port = joined->port};
  }
  return published;
}

std::vector<net::PeerAddress> PeerDirectory::peers_to_link() const {
  std::vector<net::PeerAddress> peers;
  const auto add = [&](net::PeerAddress peer) {
    if (peer.id == self_ || std::ranges::find(peers, peer.id, &net::PeerAddress::id) != peers.end()) return;
    if (is_recorded_as_removed(peer.id)) return;
    const auto reported_address = self_reported_addresses_.find(peer.id);
    if (reported_address != self_reported_addresses_.end() &&
        reported_address->second != net::Address{.host = peer.host, .port = peer.port}) {
      peer.alternate_address = reported_address->second;
    }
    peers.push_back(std::move(peer));
  };
  // Use both configurations. The committed one includes members that must still learn of their removal, and the latest
  // one includes members being added.
  if (replica_ != nullptr) {
    for (const Membership* membership : {&replica_->raft().membership(), &committed_membership()}) {
      for (const Member& member : membership->members()) {
        if (const auto address = address_of(member.id)) add(*address);
      }
    }
  }
  if (is_member_with_leader()) return peers;
  // The leader may be a server that this one does not know yet, so also link to the --join list. Address-based ids are
  // tried only for an existing cluster.
  for (const JoinEntry& entry : join_list_) {
    if (entry.name == self_name_) continue;
    const NodeId by_name = node_id_of(entry.name);
    const NodeId by_address = node_id_from_address(entry);
    const bool is_there = std::ranges::any_of(peers, [&](const net::PeerAddress& peer) {
      return peer.id == by_name || peer.id == by_address || peer.name == entry.name;
    });
    if (is_there) continue;
    add({.id = by_name, .host = entry.host, .port = entry.port, .name = entry.name});
    if (expects_added_members_ || replica_ != nullptr) {
      add({.id = by_address, .host = entry.host, .port = entry.port, .name = entry.name});
    }
  }
  for (const NodeId id : successors_) {
    const JoinEntry* const entry = join_entry_of(id);
    add({.id = id, .host = entry->host, .port = entry->port, .name = entry->name});
  }
  for (const net::PeerAddress& peer : announced_members_) add(peer);
  // Without a leader nobody announces the members, and one that was added meanwhile may need this server's vote.
  for (const auto& [id, address] : self_reported_addresses_) {
    if (expected_peers_.contains(id)) add({.id = id, .host = address.host, .port = address.port});
  }
  return peers;
}

bool PeerDirectory::is_known(NodeId id) const {
  Callee callee{.is_member_with_leader = is_member_with_leader(), .may_miss_members = expects_unlisted_members_};
  Caller caller{.is_recorded_as_removed = is_recorded_as_removed(id),
                .is_vouched_for = expected_peers_.contains(id) ||
                                  std::ranges::count(announced_members_, id, &net::PeerAddress::id) > 0,
                .is_in_join = std::ranges::any_of(join_list_, [id](const JoinEntry& entry) {
                  return node_id_of(entry.name) == id || is_id_for_address(id, node_id_from_address(entry));
                })};
  if (replica_ != nullptr) {
    const raft::Raft& raft = replica_->raft();
    caller.is_member = raft.membership().contains(id) || committed_membership().contains(id);
    callee.knows_members = knows_members(raft.membership(), self_, raft.vote().incarnation);
    // A server that was restarted during its readmission may know its peers neither from its log nor from --join.
    callee.may_miss_members = callee.may_miss_members || join_list_.size() <= 1;
  }
  return admits(callee, caller);
}

bool PeerDirectory::is_recorded_as_removed(NodeId id) const {
  return replica_ != nullptr && node::is_recorded_as_removed(replica_->keyspace(), id);
}

// No server can guess such an id. It needs it to answer, and with TLS to know which certificate to expect.
bool PeerDirectory::on_call(NodeId from) {
  const bool is_successor = std::ranges::any_of(join_list_, [&](const JoinEntry& entry) {
    const NodeId first = node_id_from_address(entry);
    return entry.name != self_name_ && from != first && is_id_for_address(from, first);
  });
  if (!is_successor || is_member_with_leader() || std::ranges::count(successors_, from) > 0) return false;
  if (successors_.size() == kMembersMax) successors_.erase(successors_.begin());
  successors_.push_back(from);
  return true;
}

net::PeerStanding PeerDirectory::standing_of(NodeId id) const {
  if (!is_member_with_leader()) return net::PeerStanding::kUnknown;
  const bool is_member = std::ranges::any_of(replica_->raft().membership().members(), [&](const Member& member) {
    return member.id == id || node_id_of(name_of(member.id)) == id;
  });
  return is_member ? net::PeerStanding::kMember : net::PeerStanding::kStranger;
}

bool PeerDirectory::on_member_addresses(ByteView frame) {
  if (is_member_with_leader()) return false;
  auto members = decode_member_addresses(frame);
  if (!members) return false;
  // No peer lists itself, so its address is known only from another peer's list.
  for (net::PeerAddress& earlier : announced_members_) {
    const bool is_listed = std::ranges::find(*members, earlier.id, &net::PeerAddress::id) != members->end();
    if (!is_listed && members->size() < kMembersMax) members->push_back(std::move(earlier));
  }
  announced_members_ = std::move(*members);
  return true;
}

bool PeerDirectory::on_peer_address(NodeId from, ByteView frame) {
  auto address = decode_own_address(frame);
  if (!address || !is_known(from)) return false;
  std::erase_if(self_reported_addresses_, [this](const auto& each) { return !is_known(each.first); });
  net::Address& reported_address = self_reported_addresses_[from];
  if (reported_address == *address) return false;
  reported_address = std::move(*address);
  return true;
}

}  // namespace conclave::server
