#include "tests/consensus/search/views.h"

#include <algorithm>
#include <bit>
#include <initializer_list>

namespace conclave::search {
namespace {

using Server = raft::Cluster::Server;

template <class... Values>
uint64_t hash_of(Values... values) {
  uint64_t hash = 1;
  for (const uint64_t value : {static_cast<uint64_t>(values)...}) {
    hash = (hash + value + 1) * 0x9E3779B97F4A7C15;
    hash ^= hash >> 29;
  }
  return hash;
}

uint64_t log_hash(const Server& server) {
  const raft::DurableState& disk = server.durable;
  uint64_t hash = hash_of(disk.snapshot.last.index.value(), disk.vote.incarnation > Incarnation(1));
  for (const auto& [index, entry] : disk.entries) {
    hash = hash_of(hash, entry.term.value(), entry.type == EntryType::kHole, entry.type == EntryType::kConfiguration);
  }
  return hash;
}

uint64_t replication_hash(const raft::Raft& raft) {
  uint64_t hash = hash_of(raft.commit().value());
  if (raft.role() != raft::Role::kLeader) return hash;
  for (const raft::Peer& peer : raft.peers()) hash += hash_of(raft.term().value(), peer.match.value());
  return hash;
}

uint64_t role_hash(const Server& server) {
  const raft::Raft& raft = *server.raft;
  const raft::Status status = raft.status();
  uint64_t members = 0;
  for (const Member& member : raft.membership().members()) {
    members += hash_of(member.role, member.old_role, member.id == server.id);
  }
  return hash_of(status.role, status.leader.is_set(), status.identity_proven, status.voter, status.has_gap,
                 status.last.term == status.term, status.commit == status.last.index, raft.vote().candidate.is_set(),
                 members, server.writes.empty(), server.snapshot_writes.empty());
}

uint64_t rollback_hash(const Rollback& rollback, const Server& server) {
  if (rollback.server() != server.id.value()) return 0;
  return hash_of(rollback.stage(), rollback.is_known_to_a_peer(), rollback.has_lost_vote(),
                 std::min(rollback.starts(), 2), rollback.answers());
}

// Returns a bit for each type of message, other than those of pre-votes, that an earlier term has sent to the server.
uint32_t late_message_types(const raft::Cluster& cluster, NodeId receiver, Term newest) {
  uint32_t types = 0;
  for (const raft::OwnedMessage& flight : cluster.in_flight()) {
    const raft::Message& message = flight.message();
    const uint8_t type = type_of(message);
    if (message.header.to == receiver && message.header.term < newest && type < kPreVoteType) types |= 1U << type;
  }
  return types;
}

// A second vote takes two candidates in one term, a vote in a write of its own, the loss of just that write, and a
// restart that ends before the other request arrives. The other views see no progress in most of these steps.
uint64_t vote_hash(const raft::Cluster& cluster, const Server& server) {
  const Vote& vote = server.durable.vote;
  uint32_t rivals = 0;
  for (const raft::OwnedMessage& flight : cluster.in_flight()) {
    const raft::Header& header = flight.message().header;
    const auto* const request = std::get_if<raft::VoteRequest>(&flight.message().body);
    if (request != nullptr && !request->pre_vote && header.to == server.id && header.term == vote.term &&
        header.from != vote.candidate) {
      rivals |= 1U << header.from.value();
    }
  }
  const auto writes_in_term = std::ranges::count_if(server.finished_writes, [&](const auto& write) {
    return write.first.vote && write.first.vote->term == vote.term;
  });
  const uint64_t role =
      server.raft == nullptr ? 0 : hash_of(server.raft->role(), server.raft->status().identity_proven);
  return hash_of(std::popcount(rivals), writes_in_term > 1, vote.candidate.is_set(), vote.candidate == server.id, role);
}

}  // namespace

std::array<uint64_t, kViews> views_of(Run& run) {
  raft::Cluster& cluster = run.cluster();
  const LogIndex commit = cluster.history().commit();
  Term newest;
  for (uint64_t id = 1; cluster.has(id); ++id) newest = std::max(newest, cluster.server(id).durable.vote.term);
  // A sum does not depend on the order of the servers.
  std::array<uint64_t, kViews> views{};
  for (uint64_t id = 1; cluster.has(id); ++id) {
    const Server& server = cluster.server(id);
    const bool is_up = server.raft != nullptr;
    const uint64_t log = log_hash(server);
    const uint64_t rollback = rollback_hash(run.rollback(), server);
    const uint64_t terms_behind = std::min<uint64_t>(newest - server.durable.vote.term, 2);
    const bool lags = is_up && server.raft->commit() < commit;
    if (run.theme().follows_votes) {
      // Only servers in the newest term matter, and only rollbacks that keep the term and lose a vote.
      const bool is_of_interest =
          terms_behind == 0 &&
          (rollback == 0 || (run.rollback().has_lost_vote() && !run.rollback().is_known_to_a_peer()));
      for (uint64_t& view : views) view += is_of_interest ? hash_of(rollback, vote_hash(cluster, server)) : 0;
      continue;
    }
    views[kLogsView] += hash_of(log, rollback, commit.value());
    views[kReplicationView] += hash_of(log, is_up ? replication_hash(*server.raft) : 0);
    views[kRolesView] += hash_of(terms_behind, rollback, lags, is_up ? role_hash(server) : 0);
    views[kLateMessagesView] += hash_of(terms_behind, lags, late_message_types(cluster, server.id, newest),
                                        is_up ? hash_of(server.raft->role()) : 0);
  }
  return views;
}

}  // namespace conclave::search
