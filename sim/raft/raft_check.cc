#include "sim/raft/raft_check.h"

#include <algorithm>

#include "base/mark.h"
#include "sim/run/digest.h"

namespace conclave::sim {
namespace {

uint64_t hash_of(const Entry& entry) {
  Digest digest;
  digest.add(static_cast<uint64_t>(entry.type));
  digest.add_bytes(entry.payload.view());
  return digest.value();
}

bool has_lost_state(const RecoveredState& recovered, const LogDirectory& durable) {
  if (recovered.vote.incarnation != durable.vote.incarnation)
    return recovered.vote.incarnation < durable.vote.incarnation;
  if (recovered.vote.term != durable.vote.term) return recovered.vote.term < durable.vote.term;
  if (durable.vote.candidate.is_set() && recovered.vote.candidate != durable.vote.candidate) return true;
  return recovered.last != durable.last;
}

}  // namespace

void RaftCheck::note_new_server(NodeId id, const LogDirectory& directory) {
  Server& server = servers_[id];
  server.known = true;
  server.durable = directory;
}

void RaftCheck::note_written(NodeId id, const LogDirectory& directory) {
  Server& server = servers_[id];
  server.has_unsynced_batch = true;
  server.written = directory;
}

void RaftCheck::note_durable(NodeId id) {
  Server& server = servers_[id];
  if (!server.has_unsynced_batch) return;
  server.durable = server.written;
  server.has_unsynced_batch = false;
}

void RaftCheck::note_boot(NodeId id, BootNumber boot) {
  Server& server = servers_[id];
  if (boot <= server.boot) report_violation(fmt::format("server {}: boot {} after {}", id, boot, server.boot));
  server.boot = boot;
  server.commit_checked_through = LogIndex();
  server.was_leader = false;
}

void RaftCheck::note_recovered(NodeId id, const RecoveredState& recovered, bool damaged) {
  Server& server = servers_[id];
  server.damaged = server.damaged || damaged;
  server.has_undetected_loss = false;
  if (recovered.certainty != StateCertainty::kCertain) {
    if (server.durable.vote.incarnation.value() != 0 && !damaged) {
      report_violation(
          fmt::format("server {}: its log reports {} of an undamaged disk", id, to_string(recovered.certainty)));
    }
  } else {
    const bool in_flight = server.has_unsynced_batch && !has_lost_state(recovered, server.written);
    const bool behind = !in_flight && has_lost_state(recovered, server.durable);
    if (behind && !damaged) {
      report_violation(fmt::format(
          "server {}: its log reports term {} vote {} last ({},{}) of an undamaged disk that held term {} vote "
          "{} last ({},{})",
          id, recovered.vote.term, recovered.vote.candidate, recovered.last.term, recovered.last.index,
          server.durable.vote.term, server.durable.vote.candidate, server.durable.last.term,
          server.durable.last.index));
    }
    if (behind) {
      REACHED(sim_raft_silent_loss);
      server.has_undetected_loss = true;
      server.incarnation_at_loss = recovered.vote.incarnation;
    }
    if (!damaged && std::ranges::any_of(recovered.entries, [&](const Entry& entry) {
          return entry.type == EntryType::kHole && entry.index > recovered.snapshot.last.index;
        })) {
      // Holes are expected on a damaged disk, but an undamaged disk must have none.
      report_violation(fmt::format("server {}: its log reports a hole on an undamaged disk", id));
    }
  }
  // The recovered state is the new baseline.
  server.has_unsynced_batch = false;
  server.durable = {.vote = recovered.vote, .snapshot = recovered.snapshot, .last = recovered.last};
  for (const Entry& entry : recovered.entries) {
    if (server.durable.first.value() == 0) server.durable.first = entry.index;
    if (server.durable.term_runs.empty() || server.durable.term_runs.back().term != entry.term) {
      server.durable.term_runs.push_back({.first = entry.index, .term = entry.term});
    }
    // Check log matching on recovered entries too, which would expose a misplaced record.
    if (entry.type != EntryType::kHole) check_entry(id, entry, Term());
  }
}

void RaftCheck::check_entry(NodeId id, const Entry& entry, Term before) {
  const size_t at = entry.index.value() - 1;
  if (seen_entries_by_index_.size() <= at) seen_entries_by_index_.resize(at + 1);
  const uint64_t hash = hash_of(entry);
  for (SeenEntry& known : seen_entries_by_index_[at]) {
    if (known.term != entry.term) continue;
    if (known.hash != hash) {
      report_violation(fmt::format("server {}: another entry ({},{}) than elsewhere", id, entry.term, entry.index));
    }
    if (before.value() != 0 && known.before.value() != 0 && known.before != before) {
      report_violation(fmt::format("server {}: ({},{}) follows an entry of term {}, elsewhere of term {}", id,
                                   entry.term, entry.index, before, known.before));
    }
    if (known.before.value() == 0) known.before = before;
    return;
  }
  seen_entries_by_index_[at].push_back({.term = entry.term, .before = before, .hash = hash});
}

void RaftCheck::note_step(const raft::Raft& raft, const raft::Output& output) {
  const NodeId id = raft.options().self;
  Server& server = servers_[id];
  const raft::Status status = raft.status();
  if (output.write) {
    const raft::Log& log = raft.log();
    for (const raft::EntrySlices* slices : {&output.write->entries, &output.write->repaired_entries}) {
      for (size_t i = 0; i < slices->size(); ++i) {
        const Entry& entry = (*slices)[i];
        const LogIndex before = entry.index.prev();
        // The previous entry's term is unconfirmed if the log has a gap before it.
        const bool known = before >= log.start().index && before <= log.last_contiguous_index();
        check_entry(id, entry, known && before.value() > 0 ? log.term_at(before) : Term());
      }
    }
  }
  if (server.has_undetected_loss && status.identity_proven && status.incarnation == server.incarnation_at_loss &&
      silent_loss_description_.empty()) {
    REACHED(sim_raft_silent_loss_believed);
    silent_loss_description_ =
        fmt::format("server {} lost what it had acknowledged and no quorum detected the loss", id);
  }
  if (status.incarnation != server.incarnation_at_loss) server.has_undetected_loss = false;
  for (const raft::OutgoingMessage& outgoing : output.messages) {
    const raft::Header& header = outgoing.message.header;
    if (header.boot != server.boot) report_violation(fmt::format("server {}: a message of boot {}", id, header.boot));
  }
  if (status.role == raft::Role::kLeader) {
    if (!server.was_leader || server.term != status.term) check_leader(raft, status.term);
    server.was_leader = true;
    server.term = status.term;
  } else {
    server.was_leader = false;
  }
  if (status.commit > server.commit_checked_through) check_commit(raft, server);
  server.membership = raft.membership();
}

void RaftCheck::note_sent(const raft::Message& message) {
  const raft::Header& header = message.header;
  NodeId candidate;
  Term term;
  if (const auto* reply = std::get_if<raft::VoteReply>(&message.body)) {
    if (reply->pre_vote || !reply->granted) return;
    candidate = header.to;
    term = reply->campaign_term;
  } else if (const auto* request = std::get_if<raft::VoteRequest>(&message.body)) {
    if (request->pre_vote) return;
    candidate = header.from;
    term = request->campaign_term;
  } else {
    return;
  }
  const auto [known, first] = votes_.try_emplace({term, header.from, header.incarnation}, candidate);
  if (!first && known->second != candidate) {
    report_violation(fmt::format("server {}/{} voted for {} and for {} in term {}", header.from, header.incarnation,
                                 known->second, candidate, term));
  }
}

void RaftCheck::check_leader(const raft::Raft& raft, Term term) {
  const NodeId id = raft.options().self;
  const auto [known, first] = leader_by_term_.try_emplace(term, id);
  if (!first && known->second != id) {
    report_violation(fmt::format("two leaders of term {}: {} and {}", term, known->second, id));
  }
  // The leader must have the last entry committed in an earlier term. Log matching then implies all earlier ones.
  size_t last = commit_terms_.size();
  while (last > 0 && commit_terms_[last - 1] >= term) --last;
  if (last == 0) return;
  const Entry& entry = committed_entries_[last - 1];
  const raft::Log& log = raft.log();
  if (entry.index < log.start().index) return;
  if (log.last_index() < entry.index || log.term_at(entry.index) != entry.term) {
    report_violation(fmt::format("leader {} of term {} lacks the committed entry ({},{}): its log ends at ({},{})", id,
                                 term, entry.term, entry.index, log.last().term, log.last().index));
  }
}

void RaftCheck::check_commit(const raft::Raft& raft, Server& server) {
  const NodeId id = raft.options().self;
  const raft::Status status = raft.status();
  const raft::Log& log = raft.log();
  LogIndex at = std::max(server.commit_checked_through.next(), log.first_index());
  server.commit_checked_through = status.commit;
  if (at > LogIndex(committed_entries_.size() + 1)) {
    report_violation(
        fmt::format("server {}: commits {} where {} are known to be committed", id, at, committed_entries_.size()));
    return;
  }
  bool fresh = false;
  for (; at <= std::min(status.commit, log.last_contiguous_index()); ++at) {
    const Entry& entry = log.entry(at);
    if (at.value() <= committed_entries_.size()) {
      const Entry& known = committed_entries_[at.value() - 1];
      if (!(known.term == entry.term && known.type == entry.type && known.payload == entry.payload)) {
        report_violation(fmt::format("server {}: commits ({},{}), elsewhere ({},{}) is committed", id, entry.term, at,
                                     known.term, at));
        return;
      }
      continue;
    }
    committed_entries_.push_back(entry);
    commit_terms_.push_back(status.term);
    fresh = true;
  }
  if (fresh) check_quorum_durable(server.membership, id, LogIndex(committed_entries_.size()));
}

// Checks at commit time that the entry is durable on a quorum. Voters with damaged disks are excused.
void RaftCheck::check_quorum_durable(const Membership& membership, NodeId leader, LogIndex index) {
  const Term term = committed_entries_[index.value() - 1].term;
  for (const bool before : {false, true}) {
    if (before && !membership.is_joint()) break;
    size_t voters = 0;
    size_t hold = 0;
    for (const Member& member : membership.members()) {
      if ((before ? member.old_role : member.role) != MemberRole::kVoter) continue;
      ++voters;
      const auto it = servers_.find(member.id);
      if (it == servers_.end()) continue;
      const LogDirectory& durable = it->second.durable;
      const bool holds = durable.last.index >= index && (durable.term_at(index) == term || index < durable.first);
      hold += holds || it->second.damaged ? 1 : 0;
    }
    if (hold <= voters / 2) {
      report_violation(
          fmt::format("leader {} commits {}, which {} of {} voters have durable", leader, index, hold, voters));
    }
  }
}

void RaftCheck::note_state_digest(NodeId id, LogIndex index, uint64_t digest) {
  const size_t at = index.value();
  if (digests_.size() <= at) digests_.resize(at + 1);
  auto& [known, value] = digests_[at];
  if (known && value != digest) {
    report_violation(fmt::format("server {}: state {:016x} at index {}, elsewhere {:016x}", id, digest, index, value));
  }
  known = true;
  value = digest;
}

}  // namespace conclave::sim
