#include "node/common/frame.h"

#include <optional>
#include <utility>

#include "base/limits.h"
#include "node/storage/storage_jobs.h"

namespace conclave::node {
namespace {

// FieldWriter and FieldReader have the same methods, so that fields() describes a frame once for both directions. The
// limits apply only to reading.
struct FieldWriter {
  ByteWriter& writer;

  static uint64_t number_of(const auto& value) {
    if constexpr (requires { value.value(); }) {
      return static_cast<uint64_t>(value.value());
    } else if constexpr (requires { value.count(); }) {
      return static_cast<uint64_t>(value.count());
    } else {
      return static_cast<uint64_t>(value);
    }
  }
  void varints(const auto&... values) const { (writer.varint(number_of(values)), ...); }
  void varint_up_to(const auto& value, uint64_t /*max*/) const { varints(value); }
  void u64(const auto& value) const { writer.fixed<uint64_t>(number_of(value)); }
  void u8(auto value, auto /*min*/, auto /*max*/) const { writer.fixed<uint8_t>(static_cast<uint8_t>(value)); }
  void flag(bool value) const { u8(value, false, true); }
  void sized(ByteView value) const { writer.sized(value); }
  void count(const auto& list, uint64_t /*max*/, uint64_t /*element_bytes_min*/) const { writer.varint(list.size()); }
  static void require(bool /*holds*/) {}
};

struct FieldReader {
  ByteReader& reader;

  void varints(auto&... values) const { (varint_up_to(values, UINT64_MAX), ...); }
  template <class Number>
  void varint_up_to(Number& value, uint64_t max) const {
    const uint64_t number = reader.varint();
    require(number <= max);
    value = static_cast<Number>(number);
  }
  template <class Number>
  void u64(Number& value) const {
    value = static_cast<Number>(reader.fixed<uint64_t>());
  }
  template <class Small>
  void u8(Small& value, Small min, Small max) const {
    const auto byte = reader.fixed<uint8_t>();
    require(byte >= static_cast<uint8_t>(min) && byte <= static_cast<uint8_t>(max));
    value = static_cast<Small>(byte);
  }
  void flag(bool& value) const { u8(value, false, true); }
  void sized(ByteView& value) const { value = reader.sized(); }
  // Resizes the list. Rejects a count above `max` or too large for the input.
  void count(auto& list, uint64_t max, uint64_t element_bytes_min) const {
    const uint64_t size = reader.varint();
    const bool fits = size <= max && size * element_bytes_min <= reader.rest().size();
    require(fits);
    list.resize(fits ? size : 0);
  }
  void require(bool holds) const {
    if (!holds) reader.reject();
  }
};

bool is_valid(const MemberChange& change) {
  const bool replaces = change.kind == MemberChangeKind::kReplace;
  return change.id.is_set() && change.replaced.is_set() == replaces && change.replaced != change.id;
}

void fields(const auto& io, ForwardRequest& frame) {
  io.varints(frame.term, frame.boot, frame.first);
  io.count(frame.commands, kForwardCommandsMax, 1);
  for (ByteView& command : frame.commands) io.sized(command);
  io.require(frame.first != 0 && !frame.commands.empty());
}

void fields(const auto& io, ForwardReply& frame) {
  io.varints(frame.term, frame.boot, frame.next, frame.first_refused_sequence, frame.refused_count);
  io.flag(frame.no_space);
}

void fields(const auto& io, KeepAlive& frame) {
  io.varints(frame.term, frame.boot, frame.id);
  io.flag(frame.is_renewal);
  io.count(frame.leases, kKeepAliveLeasesMax, 8);
  for (LeaseId& lease : frame.leases) io.u64(lease);
}

void fields(const auto& io, KeepAliveReply& frame) {
  io.varints(frame.boot, frame.id);
  io.flag(frame.ok);
  io.count(frame.ttl_ms, kKeepAliveLeasesMax, 1);
  for (int64_t& ttl : frame.ttl_ms) io.varint_up_to(ttl, INT64_MAX);
}

void fields(const auto& io, StateDigest& frame) {
  io.varints(frame.index);
  io.u64(frame.digest);
}

void fields(const auto& io, ChangeRequest& frame) {
  MemberChange& change = frame.change;
  io.varints(frame.term, frame.boot, frame.id);
  io.u8(change.kind, MemberChangeKind::kAddLearner, MemberChangeKind::kCancelPermit);
  io.u64(change.id);
  io.u64(change.replaced);
  if (change.kind == MemberChangeKind::kPermitStop) io.varint_up_to(change.duration, kPermitDurationMax.count());
  io.require(frame.id != 0 && is_valid(change));
}

void fields(const auto& io, ChangeReply& frame) {
  io.varints(frame.boot, frame.id);
  io.u8(frame.refusal, ChangeRefusal::kNone, ChangeRefusal::kChangePending);
}

void fields(const auto& io, ChangeBlockers& frame) {
  io.varints(frame.boot, frame.id);
  io.count(frame.blockers, kMembersMax, 9);
  for (Blocker& blocker : frame.blockers) {
    io.u64(blocker.member);
    io.u8(blocker.kind, BlockerKind::kSilent, BlockerKind::kTlsFilesUnread);
  }
}

void fields(const auto& io, RestartQuery& frame) {
  io.varints(frame.term, frame.asked_at);
  io.flag(frame.checks_tls);
}

void fields(const auto& io, RestartReply& frame) {
  io.varints(frame.term, frame.asked_at, frame.boot);
  io.varint_up_to(frame.uptime, kUptimeMax.count());
  io.u8(frame.tls, TlsCheck::kNotAsked, TlsCheck::kUnusable);
}

void fields(const auto& io, FeatureQuery& frame) {
  io.varints(frame.term);
}

void fields(const auto& io, FeatureReply& frame) {
  io.varints(frame.term, frame.level);
  io.require(frame.level != 0);
}

void fields(const auto& io, LeaderAppliedIndex& frame) {
  io.varints(frame.term, frame.index);
}

void fields(const auto& io, WallClockQuery& frame) {
  io.varints(frame.term, frame.asked_at);
}

void fields(const auto& io, WallClockReply& frame) {
  io.varints(frame.term, frame.asked_at);
  io.varint_up_to(frame.wall_ms, kWallMillisecondsMax);
}

// The flags say: the disk is full, it is shutting down, and it has no room for a snapshot. Lost files set the first
// two, because every release neither hands over to such a server nor counts it for a permit.
void fields(const FieldWriter& io, const LeaderEligibility& frame) {
  const auto [storage, is_stopping] = frame.condition;
  const bool is_full = storage >= StorageState::kLogFull;
  io.flag(is_full);
  io.flag(is_full ? storage == StorageState::kFilesLost : is_stopping);
  if (storage == StorageState::kNoSnapshotRoom) io.flag(true);
}

void fields(const FieldReader& io, LeaderEligibility& frame) {
  bool is_full = false;
  bool is_stopping = false;
  bool lacks_snapshot_room = false;
  io.flag(is_full);
  io.flag(is_stopping);
  if (!io.reader.finished()) io.u8(lacks_snapshot_room, true, true);
  if (is_full) {
    frame.condition.storage = is_stopping ? StorageState::kFilesLost : StorageState::kLogFull;
  } else {
    frame.condition = {lacks_snapshot_room ? StorageState::kNoSnapshotRoom : StorageState::kOk, is_stopping};
  }
}

template <size_t Index = 0>
std::optional<Frame> empty_frame(FrameKind kind) {
  if constexpr (Index == std::variant_size_v<Frame>) {
    return std::nullopt;
  } else {
    using Body = std::variant_alternative_t<Index, Frame>;
    return Body::kKind == kind ? Frame(Body()) : empty_frame<Index + 1>(kind);
  }
}

}  // namespace

std::string_view to_string(ChangeRefusal refusal) {
  switch (refusal) {
    case ChangeRefusal::kNone:
      return "none";
    case ChangeRefusal::kNoLeader:
      return "no leader";
    case ChangeRefusal::kOverloaded:
      return "overloaded";
    case ChangeRefusal::kAlreadyMember:
      return "already a member";
    case ChangeRefusal::kNotMember:
      return "not a member";
    case ChangeRefusal::kNotLearner:
      return "not a learner";
    case ChangeRefusal::kNotCaughtUp:
      return "not caught up";
    case ChangeRefusal::kLastVoter:
      return "the last voter";
    case ChangeRefusal::kTooFewActiveVoters:
      return "too few active voters would be left";
    case ChangeRefusal::kTooManyMembers:
      return "too many members";
    case ChangeRefusal::kTooManyLearners:
      return "too many learners";
    case ChangeRefusal::kChangePending:
      return "another change is under way";
  }
  return "unknown";
}

std::string encode(Frame frame) {
  std::string out;
  ByteWriter writer(out);
  const auto write = [&writer](auto& body) {
    writer.fixed<uint8_t>(static_cast<uint8_t>(body.kKind));
    writer.varint(kRaftGroup.value());
    fields(FieldWriter{writer}, body);
  };
  std::visit(write, frame);
  return out;
}

Result<Frame> decode_frame(ByteView bytes) {
  ByteReader reader(bytes);
  const auto kind = reader.fixed<uint8_t>();
  std::optional<Frame> frame = empty_frame(static_cast<FrameKind>(kind));
  if (!frame) return fail(ErrorCode::kMalformed, "frame of kind {}", kind);
  if (GroupId(reader.varint()) != kRaftGroup) reader.reject();
  std::visit([&reader](auto& body) { fields(FieldReader{reader}, body); }, *frame);
  if (!reader.finished()) return fail(ErrorCode::kMalformed, "frame of kind {}: bad body", kind);
  return std::move(*frame);
}

}  // namespace conclave::node
