#include "raft/raft.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "base/assert.h"
#include "base/overloaded.h"

namespace conclave::raft {
namespace {

// Attaches the log entries to the outgoing messages. Runs once the log can no longer change in this step.
void attach_entries(const Log& log, Output& output) {
  for (OutgoingMessage& outgoing : output.messages) {
    if (auto* append = std::get_if<AppendRequest>(&outgoing.message.body)) {
      // Raft::send_append() chose the number of entries.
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
      peers_(context_, state_),
      certainty_(recovered.certainty),
      recovered_incarnation_(recovered.vote.incarnation),
      recovered_term_(recovered.vote.term),
      recovered_last_position_(recovered.last) {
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
  const Role role = role_;
  const Term term = state_.vote().term;
  const NodeId leader = leader_;
  const LogIndex commit = state_.commit();
  dispatch(input);
  state_.finish_step();
  attach_entries(state_.log(), output);
  output.role_changed = role_ != role || state_.vote().term != term || leader_ != leader;
  output.commit_changed = state_.commit() != commit;
  context_.output = nullptr;
}

Instant Raft::next_deadline() const {
  Instant deadline = std::min({election_deadline_, hello_deadline_, fetch_.retry_at});
  if (role_ == Role::kLeader) {
    deadline = std::min({heartbeat_deadline_, transfer_deadline_, fetch_.retry_at});
  }
  return forwarded_reads_.empty() ? deadline : std::min(deadline, read_retry_at_);
}

Status Raft::status() const {
  const bool lost = !has_quorum(state_.membership(), [&](NodeId id, Incarnation incarnation) {
    if (id == context_.options.self) return state_.vote().incarnation == incarnation;
    const Peer* peer = peers_.find_peer(id);
    // A peer that has sent nothing yet may still have its data, so it counts toward the quorum.
    return peer->boot.value() == 0 || peer->incarnation == incarnation;
  });
  return {.role = role_,
          .term = state_.vote().term,
          .leader = leader_,
          .last = state_.log().last(),
          .commit = state_.commit(),
          .durable = state_.durable_index(),
          .incarnation = state_.vote().incarnation,
          .voter = state_.is_voter(),
          .certainty = certainty_,
          .identity_proven = identity_proven_,
          .has_gap = state_.log().has_gap(),
          .transferring = is_transferring(),
          .quorum_lost = !state_.membership().empty() && lost};
}

void Raft::dispatch(const Input& input) {
  std::visit(Overloaded{
                 [this](const Compact& in) { state_.on(in); },
                 [this](const ProposeMembership& in) { propose_membership(in.target); },
                 [this](const auto& in) { on(in); },
             },
             input);
}

void Raft::on(const Start&) {
  started_ = true;
  // The log has outlived the file that counts the boots.
  if (recovered_incarnation_.value() > options_.boot.value())
    return give_up_boot(BootNumber(recovered_incarnation_.value()), certainty_ != StateCertainty::kCertain);
  replace_identity_if_uncertain();
  start_election_timer();
  check_identity_proven();
  send_hellos();
  if (state_.log().has_gap()) start_repair();
}

void Raft::on(const Tick&) {
  tick_forwarded_reads();
  tick_fetch();
  if (role_ == Role::kLeader) {
    tick_transfer();
    tick_heartbeat();
    return;
  }
  tick_hellos();
  tick_election();
}

void Raft::on(const Receive& input) {
  const Message& message = input.message;
  if (const Refusal refusal = check(message); refusal != Refusal::kNone) {
    context_.output->refused = refusal;
    return;
  }
  const Header& header = message.header;
  if (boot_to_exceed_ != BootNumber()) return;
  // Only a Hello gets here with a low boot number. It is either late, or its sender needs to learn of the higher one.
  if (const Peer* peer = peers_.find_peer(header.from); peer != nullptr && header.boot < peer->boot)
    return answer_hello(header.from, header.boot);
  if (peers_.record_sender(header)) on_peer_restarted(header);
  if (!check_own_boot(message)) return;
  if (!identity_proven_ && !admit_while_unproven(message)) return;
  std::visit([&](const auto& body) { handle(header, body); }, message.body);
}

void Raft::on(const WriteDone& input) {
  const bool was_storing_vote = is_storing_vote();
  state_.on(input);
  if (was_storing_vote && !is_storing_vote()) on_vote_stored();
  if (role_ == Role::kCandidate) count_votes();
  if (role_ == Role::kLeader) advance_commit();
  finish_catch_up_if_durable();
}

void Raft::on(const LinkBroken& input) {
  on_peer_link_broken(input);
  on_leader_link_broken(input);
}

void Raft::on(const LinkUp& input) {
  Peer* peer = peers_.find_peer(input.peer);
  if (peer == nullptr) return;
  peer->link_broken = false;
  // A starting peer's link is up before the one back to it, so the answer that it waits for was probably lost.
  if (peer->boot.value() != 0 && !peer->identity_proven) answer_hello(peer->id, peer->boot);
  if (role_ == Role::kLeader) {
    peer->probe_sent = false;
    peer->chunk_in_flight = false;
    send_appends(*peer);
  }
  // A peer that was away at the start may be the only one that knows of a rollback.
  const bool has_stored_identity = vote_.incarnation.value() != options_.boot.value();
  if ((has_stored_identity && !peer->hello_answered) || certainty_ == StateCertainty::kRolledBack) {
    send(input.peer, Hello{.last = state_.log().last()});
  }
}

void Raft::send(NodeId to, const Body& body, WriteSequence after) {
  // The term and the identity in the header must be durable before the message is sent.
  if (!state_.is_vote_durable()) after = std::max(after, state_.last_vote_write());
  const Peer* peer = peers_.find_peer(to);
  context_.output->messages.push_back(
      {.message = {.header = {.group = options_.group,
                              .from = options_.self,
                              .to = to,
                              .term = vote_.term,
                              .boot = options_.boot,
                              .receiver_boot = peer == nullptr ? BootNumber() : peer->boot,
                              .incarnation = vote_.incarnation,
                              .identity_proven = identity_proven_},
                   .body = body},
       .after = after});
}

}  // namespace conclave::raft
