// The frames that replicas exchange in addition to Raft messages, such as forwarded writes, keep-alives and membership
// changes. docs/internals/formats/peer.md specifies the format. The decoder limits its allocations and checks only that
// a frame is well-formed.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "node/common/member_status.h"

namespace conclave::node {

// The first byte of each frame. kConsensus is followed by a Raft message (raft/codec.h).
enum class FrameKind : uint8_t {
  kConsensus = 1,
  kForward = 2,
  kForwardReply = 3,
  kKeepAlive = 4,
  kKeepAliveReply = 5,
  kStateDigest = 6,
  kChange = 7,
  kChangeReply = 8,
  kFeatureQuery = 9,
  kFeatureReply = 10,
  kLeaderAppliedIndex = 11,
  kLeaderEligibility = 12,
  kChangeBlockers = 13,
  kRestartQuery = 14,
  kRestartReply = 15,
  kWallClockQuery = 60,
  kWallClockReply = 61,
};

// Commands forwarded to the leader of `term`. The sender numbers them from 1 in each term, and the leader accepts each
// number once, in order (docs/internals/safety.md, rule 4). Accepted commands can still be lost if the term ends.
struct ForwardRequest {
  static constexpr FrameKind kKind = FrameKind::kForward;
  Term term;
  BootNumber boot;     // the sender's boot
  uint64_t first = 0;  // the sequence number of the first command
  std::vector<ByteView> commands;
};

// A ForwardRequest whose `first` is this plus a serial number only asks which command the leader expects. Every
// release answers it, because it looks like a request after a gap.
inline constexpr uint64_t kForwardQuestionBase = uint64_t{1} << 62;

// Sent only if the leader did not accept some commands of a ForwardRequest.
struct ForwardReply {
  static constexpr FrameKind kKind = FrameKind::kForwardReply;
  Term term;
  BootNumber boot;    // the requester's boot
  uint64_t next = 0;  // the sequence number that the leader expects; all lower ones were accepted or refused
  // The range of commands refused due to overload or a full disk. The leader will never accept these numbers.
  // If it is empty, it starts at the request's `first`.
  uint64_t first_refused_sequence = 0;
  uint64_t refused_count = 0;
  bool no_space = false;  // true if the reason is a full disk
};

struct KeepAlive {
  static constexpr FrameKind kKind = FrameKind::kKeepAlive;
  Term term;
  BootNumber boot;
  uint64_t id = 0;         // unique within the sender's boot
  bool is_renewal = true;  // false to only query the remaining time
  std::vector<LeaseId> leases;
};

struct KeepAliveReply {
  static constexpr FrameKind kKind = FrameKind::kKeepAliveReply;
  BootNumber boot;  // the requester's boot
  uint64_t id = 0;
  bool ok = false;              // false if the sender could not confirm that it is the leader
  std::vector<int64_t> ttl_ms;  // the TTL or remaining time of each lease; zero if the lease does not exist
};

// The digest of the sender's keyspace after applying the entry at `index`.
struct StateDigest {
  static constexpr FrameKind kKind = FrameKind::kStateDigest;
  LogIndex index;
  uint64_t digest = 0;
};

// The membership changes that an operator can request. The values are part of the wire format.
enum class MemberChangeKind : uint8_t {
  kAddLearner = 1,     // adds a learner that is not promoted automatically
  kAddPromotable = 2,  // adds a learner that becomes a voter once it has caught up
  kRemove = 3,
  kPromote = 4,  // makes a caught-up learner a voter
  kReplace = 5,  // removes one member and adds a promotable learner in a single change
  // These two change no configuration, but the leader must decide them in order with the others
  // (membership_controller.h).
  kPermitStop = 6,
  kCancelPermit = 7,
};
struct MemberChange {
  MemberChangeKind kind = MemberChangeKind::kAddLearner;
  NodeId id;
  NodeId replaced;  // the member to remove; set only for kReplace
  // The time after which the permit is overdue; set only for kPermitStop.
  std::chrono::milliseconds duration{};
  friend bool operator==(const MemberChange&, const MemberChange&) = default;
};

// The reason why a change was refused. A refused change never takes effect. The values are part of the wire format.
enum class ChangeRefusal : uint8_t {
  kNone = 0,
  kNoLeader = 1,    // no leader was found in time, or the receiver is no longer the leader
  kOverloaded = 2,  // too many changes are queued
  kAlreadyMember = 3,
  kNotMember = 4,
  kNotLearner = 5,          // the member to promote is already a voter
  kNotCaughtUp = 6,         // the member to promote is too far behind
  kLastVoter = 7,           // the change would remove the last voter
  kTooFewActiveVoters = 8,  // the cluster cannot do without the member, or it could not come back
  kTooManyMembers = 9,
  kTooManyLearners = 10,
  kChangePending = 11,  // another change was in progress until the deadline
};
[[nodiscard]] std::string_view to_string(ChangeRefusal refusal);

// A change forwarded to the leader of `term`. A sender has at most one in flight per term, and retries with the same
// id.
struct ChangeRequest {
  static constexpr FrameKind kKind = FrameKind::kChange;
  Term term;
  BootNumber boot;  // the sender's boot
  uint64_t id = 0;  // increases within the sender's boot
  MemberChange change;
};

struct ChangeReply {
  static constexpr FrameKind kKind = FrameKind::kChangeReply;
  BootNumber boot;  // the requester's boot
  uint64_t id = 0;
  ChangeRefusal refusal = ChangeRefusal::kNone;  // kNone if the leader has applied the change
};

// Why a member stands in the way of a change. The values are part of the wire format.
enum class BlockerKind : uint8_t {
  kSilent = 1,
  kNotStoring = 2,  // it answers, but has not stored the entry that the leader wrote for the change
  kDiskFull = 3,
  kShuttingDown = 4,
  kDataLost = 5,
  kHasPermit = 6,
  // These two are about the member that asks for a permit.
  kTlsFilesUnusable = 7,
  kTlsFilesUnread = 8,
};
struct Blocker {
  NodeId member;
  BlockerKind kind = BlockerKind::kSilent;
  friend bool operator==(const Blocker&, const Blocker&) = default;
};

// Explains the ChangeReply that follows it. It is a frame of its own, because older builds would reject a longer reply.
struct ChangeBlockers {
  static constexpr FrameKind kKind = FrameKind::kChangeBlockers;
  BootNumber boot;  // the requester's boot
  uint64_t id = 0;
  std::vector<Blocker> blockers;
};

// The leader asks when the receiver started, and perhaps whether it could start again (restart_exchange.h).
struct RestartQuery {
  static constexpr FrameKind kKind = FrameKind::kRestartQuery;
  Term term;
  uint64_t asked_at = 0;  // on the leader's monotonic clock
  bool checks_tls = false;
};
enum class TlsCheck : uint8_t { kNotAsked = 0, kUsable = 1, kUnusable = 2 };
inline constexpr std::chrono::milliseconds kUptimeMax = std::chrono::years(100);
struct RestartReply {
  static constexpr FrameKind kKind = FrameKind::kRestartReply;
  Term term;  // this and `asked_at` are copied from the query
  uint64_t asked_at = 0;
  BootNumber boot;
  std::chrono::milliseconds uptime{};  // when the query arrived
  TlsCheck tls = TlsCheck::kNotAsked;
};

// The leader's request for the highest feature level that the receiver supports (features.h).
struct FeatureQuery {
  static constexpr FrameKind kKind = FrameKind::kFeatureQuery;
  Term term;
};
struct FeatureReply {
  static constexpr FrameKind kKind = FrameKind::kFeatureReply;
  Term term;           // copied from the query
  uint64_t level = 0;  // the highest level that the sender supports
};

// The leader's periodic announcement of its applied index (follower_lag.h).
struct LeaderAppliedIndex {
  static constexpr FrameKind kKind = FrameKind::kLeaderAppliedIndex;
  Term term;
  LogIndex index;
};

// Announces whether the sender is fit to lead. It is sent to all members on a change, on a new link and periodically.
struct LeaderEligibility {
  static constexpr FrameKind kKind = FrameKind::kLeaderEligibility;
  // kLow arrives as kOk.
  MemberCondition condition;
};

// The longest duration of a permit.
inline constexpr std::chrono::milliseconds kPermitDurationMax = std::chrono::days(366);

// The leader's request for the receiver's wall clock (wall_clocks.h).
struct WallClockQuery {
  static constexpr FrameKind kKind = FrameKind::kWallClockQuery;
  Term term;
  uint64_t asked_at = 0;  // on the leader's monotonic clock
};
inline constexpr int64_t kWallMillisecondsMax = int64_t{1} << 53;
struct WallClockReply {
  static constexpr FrameKind kKind = FrameKind::kWallClockReply;
  Term term;  // this and `asked_at` are copied from the query
  uint64_t asked_at = 0;
  int64_t wall_ms = 0;  // Unix time, from zero to kWallMillisecondsMax
};

using Frame = std::variant<ForwardRequest, ForwardReply, KeepAlive, KeepAliveReply, StateDigest, ChangeRequest,
                           ChangeReply, FeatureQuery, FeatureReply, LeaderAppliedIndex, LeaderEligibility,
                           WallClockQuery, WallClockReply, ChangeBlockers, RestartQuery, RestartReply>;

// Limits per frame.
inline constexpr size_t kForwardCommandsMax = 1024;
inline constexpr size_t kKeepAliveLeasesMax = 65'536;

[[nodiscard]] std::string encode(Frame frame);
// Decodes any frame except kConsensus, or fails with kMalformed. Views in the result point into `bytes`.
[[nodiscard]] Result<Frame> decode_frame(ByteView bytes);

}  // namespace conclave::node
