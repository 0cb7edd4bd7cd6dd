// Validates messages before Raft acts on them. Peers are authenticated, but their messages are still untrusted input. A
// malformed or impossible message is rejected with a reason and has no effect at all.
#include <algorithm>

#include "base/mark.h"
#include "raft/raft.h"

namespace conclave::raft {
namespace {

template <class... Numbers>
bool in_bounds(Numbers... numbers) {
  return ((numbers.value() <= kProtocolNumberMax) && ...);
}

bool in_bounds(const DurableWatermark& watermark) {
  return in_bounds(watermark.term, watermark.boot, watermark.incarnation, watermark.last.term, watermark.last.index) &&
         watermark.last.term <= watermark.term;
}

Refusal require_valid_numbers(bool good) {
  return good ? Refusal::kNone : Refusal::kNumberOutOfRange;
}
Refusal require_expected(bool good) {
  return good ? Refusal::kNone : Refusal::kUnexpectedResponse;
}

// Replies and TimeoutNow are valid for only one boot of the receiver. Requests are valid for any boot.
struct RequiresMatchingBoot {
  bool operator()(const Hello& hello) const { return hello.answer; }
  bool operator()(const SnapshotChunk& chunk) const { return chunk.fetch_id != 0; }
  bool operator()(const VoteReply&) const { return true; }
  bool operator()(const AppendReply&) const { return true; }
  bool operator()(const SnapshotReply&) const { return true; }
  bool operator()(const ReadReply&) const { return true; }
  bool operator()(const FetchReply&) const { return true; }
  bool operator()(const TimeoutNow&) const { return true; }
  bool operator()(const VoteRequest&) const { return false; }
  bool operator()(const AppendRequest&) const { return false; }
  bool operator()(const ReadRequest&) const { return false; }
  bool operator()(const FetchRequest&) const { return false; }
};

}  // namespace

// Validates one message against the current state without modifying either.
class MessageChecker {
 public:
  MessageChecker(const Raft& raft, const Header& header) : raft_(raft), header_(header) {}

  [[nodiscard]] Refusal check_header(const Body& body) const {
    if (header_.group != raft_.options().group) return Refusal::kWrongGroup;
    if (header_.to != raft_.options().self) return Refusal::kWrongReceiver;
    if (header_.from == raft_.options().self) return Refusal::kFromSelf;
    if (!header_.from.is_set()) return Refusal::kUnknownSender;
    if (!in_bounds(header_.term, header_.boot, header_.receiver_boot, header_.incarnation) ||
        header_.boot.value() == 0 || header_.incarnation.value() == 0) {
      return Refusal::kNumberOutOfRange;
    }
    const Peer* peer = raft_.peers_.find_peer(header_.from);
    const auto* const hello = std::get_if<Hello>(&body);
    const bool asks_for_watermark = hello != nullptr && !hello->answer;
    if (peer != nullptr && header_.boot < peer->boot && !asks_for_watermark) return Refusal::kStaleBoot;
    if (header_.receiver_boot.value() != 0 && header_.receiver_boot != raft_.options().boot &&
        std::visit(RequiresMatchingBoot{}, body)) {
      return Refusal::kStaleBoot;
    }
    return Refusal::kNone;
  }

  Refusal operator()(const Hello& hello) const {
    return require_valid_numbers(is_valid_position(hello.last) && in_bounds(hello.watermark));
  }
  Refusal operator()(const VoteRequest& request) const {
    // A candidate has already entered the campaign's term. A pre-candidate is still in the previous term.
    const Term campaign = request.pre_vote ? header_.term.next() : header_.term;
    return require_valid_numbers(is_valid_position(request.last) && request.campaign_term == campaign &&
                                 (request.pre_vote || request.last.term < request.campaign_term));
  }
  Refusal operator()(const VoteReply& reply) const {
    return require_valid_numbers(is_valid_position(reply.last) && in_bounds(reply.campaign_term));
  }
  Refusal operator()(const AppendRequest& request) const {
    if (const Refusal refusal = check_leader(); refusal != Refusal::kNone) return refusal;
    if (!is_valid_position(request.prev) || !in_bounds(request.commit, request.round) ||
        request.promise_duration < Duration::zero() || request.durable_watermarks.size > kMembersMax) {
      return Refusal::kNumberOutOfRange;
    }
    for (const DurableWatermark& watermark : request.durable_watermarks.view()) {
      if (!in_bounds(watermark)) return Refusal::kNumberOutOfRange;
    }
    if (const Refusal refusal = check_entries(request.prev, request.entries); refusal != Refusal::kNone) return refusal;
    return check_consistency(request);
  }
  Refusal operator()(const AppendReply& reply) const {
    if (!in_bounds(reply.round, reply.match, reply.rejected_prev_index) || !is_valid_position(reply.match_hint)) {
      return Refusal::kNumberOutOfRange;
    }
    if (raft_.role() != Role::kLeader || header_.term != raft_.vote().term) return Refusal::kNone;
    if (sender() == nullptr) return Refusal::kUnknownSender;
    // Reject acknowledgements of entries or rounds that this leader never sent.
    const LogIndex last = raft_.log().last_index();
    const bool beyond = reply.round > raft_.heartbeat_round_ || reply.match > last || reply.rejected_prev_index > last;
    return beyond ? Refusal::kAcknowledgesUnsentEntries : Refusal::kNone;
  }
  Refusal operator()(const SnapshotChunk& chunk) const {
    if (chunk.fetch_id == 0) {
      if (const Refusal refusal = check_leader(); refusal != Refusal::kNone) return refusal;
    } else if (!matches_fetch(chunk.fetch_id) || chunk.metadata.last.index <= raft_.commit()) {
      return Refusal::kUnexpectedResponse;
    }
    if (!chunk.metadata.membership.invalid_reason().empty()) return Refusal::kBadMembershipEntry;
    const bool good = is_valid_position(chunk.metadata.last) && in_bounds(chunk.commit) &&
                      chunk.metadata.last.index.value() > 0 && chunk.metadata.last.term.value() > 0 &&
                      chunk.metadata.last.index <= chunk.commit && chunk.offset <= chunk.total &&
                      chunk.bytes.size() <= chunk.total - chunk.offset;
    if (!good) return Refusal::kNumberOutOfRange;
    return conflicts(chunk.metadata.last) ? Refusal::kConflictsWithCommitted : Refusal::kNone;
  }
  Refusal operator()(const SnapshotReply& reply) const {
    if (!is_valid_position(reply.last)) return Refusal::kNumberOutOfRange;
    if (reply.fetch_id != 0 || header_.term > raft_.vote().term) return Refusal::kNone;
    const Peer* peer = sender();
    return require_expected(raft_.role() == Role::kLeader && header_.term == raft_.vote().term && peer != nullptr &&
                            peer->mode == Peer::ReplicationMode::kSnapshot && reply.last == peer->snapshot.last);
  }
  Refusal operator()(const ReadRequest& request) const { return require_valid_numbers(in_bounds(request.id)); }
  Refusal operator()(const ReadReply& reply) const {
    if (!in_bounds(reply.id, reply.index)) return Refusal::kNumberOutOfRange;
    return require_expected(
        std::ranges::any_of(raft_.forwarded_reads_, [&](const auto& read) { return read.id == reply.id; }));
  }
  Refusal operator()(const TimeoutNow&) const {
    return header_.term < raft_.vote().term ? Refusal::kUnexpectedResponse : check_leader();
  }
  Refusal operator()(const FetchRequest& request) const {
    return require_valid_numbers(is_valid_position(request.prev) && is_valid_position(request.hole));
  }
  Refusal operator()(const FetchReply& reply) const {
    if (!is_valid_position(reply.prev) || !is_valid_position(reply.last)) return Refusal::kNumberOutOfRange;
    if (const Refusal refusal = check_entries(reply.prev, reply.entries); refusal != Refusal::kNone) return refusal;
    const LogFetch& fetch = raft_.fetch_;
    if (!matches_fetch(reply.id) || (reply.ok && reply.prev != fetch.prev)) return Refusal::kUnexpectedResponse;
    const bool repair = fetch.kind == LogFetch::Kind::kRepair;
    for (size_t i = 0; repair && i < reply.entries.size(); ++i) {
      // Entries that repair a hole cannot exceed its index or its term.
      const Entry& entry = reply.entries[i];
      if (entry.index > fetch.hole.index || entry.term > fetch.hole.term) return Refusal::kBadEntries;
    }
    return conflicts(reply.entries, repair ? fetch.hole.index : raft_.commit()) ? Refusal::kConflictsWithCommitted
                                                                                : Refusal::kNone;
  }

 private:
  [[nodiscard]] const Peer* sender() const { return raft_.peers_.find_peer(header_.from); }
  [[nodiscard]] bool is_valid_position(Position position) const {
    return in_bounds(position.term, position.index) && position.term <= header_.term;
  }
  [[nodiscard]] bool matches_fetch(uint64_t id) const {
    const LogFetch& fetch = raft_.fetch_;
    const bool repairs = fetch.kind == LogFetch::Kind::kRepair;
    // A repair asks the peers in turn under one id, and takes the first answer.
    const bool was_asked = fetch.peer == header_.from || (repairs && !fetch.receives_snapshot && sender() != nullptr);
    return (repairs || fetch.kind == LogFetch::Kind::kCatchUp) && was_asked && id != 0 && fetch.id == id;
  }
  // Validates the sender of a message that only leaders send. A term has at most one leader, and term zero has none.
  [[nodiscard]] Refusal check_leader() const {
    if (header_.term.value() == 0) return Refusal::kNumberOutOfRange;
    const bool second = header_.term == raft_.vote().term &&
                        (raft_.role() == Role::kLeader || (raft_.leader().is_set() && raft_.leader() != header_.from));
    return second ? Refusal::kSecondLeader : Refusal::kNone;
  }
  [[nodiscard]] Refusal check_entries(Position prev, const EntrySlices& entries) const {
    if (entries.size() > kEntriesPerMessageMax) return Refusal::kBadEntries;
    Position before = prev;
    for (size_t i = 0; i < entries.size(); ++i) {
      const Entry& entry = entries[i];
      if (entry.index != before.index.next() || entry.term < before.term || entry.term > header_.term ||
          entry.term.value() == 0 || entry.payload.size() > kEntryBytesMax) {
        return Refusal::kBadEntries;
      }
      switch (entry.type) {
        case EntryType::kNoop:
        case EntryType::kCommand:
          break;
        case EntryType::kConfiguration:
          if (!Membership::decode(entry.payload.view())) return Refusal::kBadMembershipEntry;
          break;
        default:
          return Refusal::kBadEntries;
      }
      before = {.term = entry.term, .index = entry.index};
    }
    return Refusal::kNone;
  }
  // Returns true if the entries differ from the log at or before `through`.
  [[nodiscard]] bool conflicts(const EntrySlices& entries, LogIndex through) const {
    const Log& log = raft_.log();
    for (size_t i = 0; i < entries.size(); ++i) {
      const Entry& entry = entries[i];
      if (entry.index > through || entry.index > log.last_index()) break;
      // The log's start position is compared too. No other check covers a batch that begins before the log does.
      if (entry.index < log.start().index) continue;
      if (log.term_at(entry.index) != entry.term) return true;
    }
    return false;
  }
  [[nodiscard]] bool from_same_leader() const {
    return header_.term == raft_.vote().term && raft_.leader() == header_.from;
  }
  // Returns true if the snapshot contradicts committed entries or entries that the same leader sent earlier.
  [[nodiscard]] bool conflicts(Position snapshot) const {
    const Log& log = raft_.log();
    const LogIndex through = from_same_leader() ? std::max(raft_.commit(), raft_.leader_match_index_) : raft_.commit();
    if (snapshot.index < log.start().index || snapshot.index > std::min(through, log.last_index())) return false;
    return log.term_at(snapshot.index) != snapshot.term;
  }
  [[nodiscard]] Refusal check_consistency(const AppendRequest& request) const {
    if (header_.term < raft_.vote().term) return Refusal::kNone;  // the handler replies with the newer term
    const Log& log = raft_.log();
    const LogIndex known = std::max(raft_.commit(), log.start().index);
    const Position prev = request.prev;
    const bool comparable = prev.index >= log.start().index && prev.index <= log.last_contiguous_index();
    if (comparable && prev.index <= known && !log.matches(prev)) return Refusal::kConflictsWithCommitted;
    if (prev.index >= log.start().index && !log.matches(prev)) return Refusal::kNone;
    // A leader must not overwrite entries that it sent earlier in its term (Leader Append-Only, dissertation 3.5).
    return conflicts(request.entries, from_same_leader() ? std::max(known, raft_.leader_match_index_) : known)
               ? Refusal::kConflictsWithCommitted
               : Refusal::kNone;
  }

  const Raft& raft_;
  const Header& header_;
};

Refusal Raft::check(const Message& message) const {
  const MessageChecker checker(*this, message.header);
  const Refusal refusal = checker.check_header(message.body);
  return refusal != Refusal::kNone ? refusal : std::visit(checker, message.body);
}

}  // namespace conclave::raft
