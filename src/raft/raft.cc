#include "raft/raft.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "base/assert.h"
#include "base/mark.h"
#include "base/overloaded.h"

namespace conclave::raft {
namespace {

// Attaches the log entries to the outgoing messages. Runs once the log can no longer change in this step.
void attach_entries(const Log& log, Output& output) {
  for (OutgoingMessage& outgoing : output.messages) {
    if (auto* append = std::get_if<AppendRequest>(&outgoing.message.body)) {
      // Replicator::send_append() chose the number of entries.
      append->entries = log.slices(append->prev.index.next(), append->entries.size());
    } else if (auto* fetched = std::get_if<FetchReply>(&outgoing.message.body)) {
      fetched->entries = log.slices(fetched->prev.index.next(), fetched->entries.size());
    }
  }
}

}  // namespace

Raft::Raft(const Options& options, RecoveredState&& recovered)
    : context_{.options = options, .random = Random(options.seed)},
      state_(context_),
      peers_(context_, state_, identity_),
      identity_(context_, state_, peers_, election_, replicator_, recovered),
      election_(context_, state_, peers_, identity_, replicator_, follower_, read_index_, transfer_, fetcher_),
      replicator_(context_, state_, peers_, election_, read_index_, transfer_, membership_changer_, snapshots_),
      follower_(context_, state_, peers_, election_, membership_changer_, fetcher_),
      read_index_(context_, state_, peers_, election_, replicator_),
      transfer_(context_, state_, peers_, election_, replicator_, read_index_),
      membership_changer_(context_, state_, peers_, identity_, election_, replicator_, read_index_, transfer_),
      fetcher_(context_, state_, peers_, election_, follower_, snapshots_),
      snapshots_(context_, state_, peers_, election_, replicator_, follower_, fetcher_) {
  ASSERT(context_.options.self.is_set());
  ASSERT(context_.options.group.is_set());
  ASSERT(context_.options.boot.value() > 0);
  std::vector<DurableWatermark> durable_watermarks = std::move(recovered.durable_watermarks);
  state_.restore(std::move(recovered));
  for (LogIndex at = state_.log().first_index(); at <= state_.log().last_index(); ++at) {
    const Entry& entry = state_.log().entry(at);
    if (entry.type == EntryType::kConfiguration && at > state_.snapshot().last.index) {
      state_.add_configuration(entry);
      peers_.sync_with_membership();
    }
  }
  peers_.sync_with_membership();
  for (const DurableWatermark& watermark : durable_watermarks) {
    if (Peer* peer = peers_.find_peer(watermark.node)) merge_watermark(*peer, watermark);
  }
}

void Raft::step(Instant now, const Input& input, Output& output) {
  ASSERT(now >= context_.now);
  ASSERT(started_ == !std::holds_alternative<Start>(input));
  context_.now = now;
  output.clear();
  context_.output = &output;
  state_.begin_step();
  const Role role = election_.role();
  const Term term = state_.vote().term;
  const NodeId leader = election_.leader();
  const LogIndex commit = state_.commit();
  dispatch(input);
  state_.finish_step();
  attach_entries(state_.log(), output);
  output.role_changed = election_.role() != role || state_.vote().term != term || election_.leader() != leader;
  output.commit_changed = state_.commit() != commit;
  context_.output = nullptr;
}

Instant Raft::next_deadline() const {
  Instant deadline = std::min({election_.deadline(), identity_.hello_deadline(), fetcher_.fetch().retry_at});
  if (election_.role() == Role::kLeader) {
    deadline = std::min({replicator_.heartbeat_deadline(), transfer_.deadline(), fetcher_.fetch().retry_at});
  }
  return std::min(deadline, read_index_.next_deadline());
}

Status Raft::status() const {
  const bool lost = !has_quorum(state_.membership(), [&](NodeId id, Incarnation incarnation) {
    if (id == context_.options.self) return state_.vote().incarnation == incarnation;
    const Peer* peer = peers_.find_peer(id);
    // A peer that has sent nothing yet may still have its data, so it counts toward the quorum.
    return peer->boot.value() == 0 || peer->incarnation == incarnation;
  });
  return {.role = election_.role(),
          .term = state_.vote().term,
          .leader = election_.leader(),
          .last = state_.log().last(),
          .commit = state_.commit(),
          .durable = state_.durable_index(),
          .incarnation = state_.vote().incarnation,
          .voter = state_.is_voter(),
          .certainty = identity_.certainty(),
          .identity_proven = identity_.identity_proven(),
          .has_gap = state_.log().has_gap(),
          .transferring = transfer_.in_progress(),
          .quorum_lost = !state_.membership().empty() && lost};
}

void Raft::dispatch(const Input& input) {
  std::visit(Overloaded{
                 [this](const Propose& in) { replicator_.on(in); },
                 [this](const Read& in) { read_index_.on(in); },
                 [this](const ClockLeaseSetting& in) { read_index_.on(in); },
                 [this](const Transfer& in) { transfer_.on(in); },
                 [this](const WillingToLead& in) { election_.on(in); },
                 [this](const Compact& in) { state_.on(in); },
                 [this](const SnapshotUnreadable& in) { snapshots_.on(in); },
                 [this](const ChunkStored& in) { snapshots_.on(in); },
                 [this](const ProposeMembership& in) { membership_changer_.propose_change(in.target); },
                 [this](const auto& in) { on(in); },
             },
             input);
}

void Raft::on(const Start&) {
  started_ = true;
  identity_.replace_identity_if_uncertain();
  election_.start();
  identity_.check_identity_proven();
  identity_.send_hellos();
  if (state_.log().has_gap()) fetcher_.start_repair();
}

void Raft::on(const Tick&) {
  read_index_.expire_forwarded_reads();
  fetcher_.tick();
  if (election_.role() == Role::kLeader) {
    transfer_.tick();
    replicator_.tick();
    return;
  }
  if (identity_.hello_deadline() <= context_.now) identity_.send_hellos();
  election_.tick();
}

void Raft::on(const Receive& input) {
  const Message& message = input.message;
  if (const Refusal refusal = check(message); refusal != Refusal::kNone) {
    context_.output->refused = refusal;
    return;
  }
  const Header& header = message.header;
  if (peers_.record_sender(header)) election_.on_peer_restarted(header);
  std::visit(Overloaded{
                 [&](const Hello& body) { identity_.handle(header, body); },
                 [&](const VoteRequest& body) { election_.handle(header, body); },
                 [&](const VoteReply& body) { election_.handle(header, body); },
                 [&](const TimeoutNow& body) { election_.handle(header, body); },
                 [&](const AppendRequest& body) { follower_.handle(header, body); },
                 [&](const AppendReply& body) { replicator_.handle(header, body); },
                 [&](const SnapshotChunk& body) { snapshots_.handle(header, body); },
                 [&](const SnapshotReply& body) { snapshots_.handle(header, body); },
                 [&](const ReadRequest& body) { read_index_.handle(header, body); },
                 [&](const ReadReply& body) { read_index_.handle(header, body); },
                 [&](const FetchRequest& body) { fetcher_.handle(header, body); },
                 [&](const FetchReply& body) { fetcher_.handle(header, body); },
             },
             message.body);
}

void Raft::on(const WriteDone& input) {
  state_.on(input);
  if (election_.role() == Role::kCandidate) election_.count_votes();
  if (election_.role() == Role::kLeader) replicator_.advance_commit();
  fetcher_.on_write_done();
}

void Raft::on(const LinkBroken& input) {
  replicator_.on_link_broken(input);
  election_.on_link_broken(input);
}

void Raft::on(const LinkUp& input) {
  Peer* peer = peers_.find_peer(input.peer);
  if (peer == nullptr) return;
  peer->link_broken = false;
  if (election_.role() == Role::kLeader) {
    peer->probe_sent = false;
    peer->chunk_in_flight = false;
    replicator_.send_appends(*peer);
  } else if (!identity_.identity_proven() && !peer->hello_answered) {
    peers_.send(input.peer, Hello{.last = state_.log().last()});
  }
}

void Raft::on(const HoleFound& input) {
  state_.mark_hole(input.from, input.to);
  if (!state_.log().has_gap()) return;
  REACHED(hole_found_at_work);
  follower_.on_hole_found();
  // A leader must be able to replicate its whole log, so a server with a hole cannot lead.
  if (election_.role() != Role::kFollower) {
    election_.become_follower(state_.vote().term, election_.role() == Role::kLeader ? NodeId() : election_.leader());
  }
  fetcher_.start_repair();
}

}  // namespace conclave::raft
