// Encodes and decodes the system records of locks and elections. Each record is attached to its session's lease and
// ends with it. Decoders return false for malformed input. docs/internals/coordination.md describes the formats.
//
//   claim/KEY            the kind, note and lock delay of a claim
//   candidate/NAME\0HEX  an election candidate that has no claim yet
//   request/KEY          a request to release a claim, or the reason why it was released by force
//   expire/KEY           the claim is being broken, so its lease is no longer renewed; the value is that of a request
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/key_layout.h"
#include "base/types.h"

namespace conclave::coordination {

inline constexpr size_t kNameBytesMax = 512;
inline constexpr size_t kNoteBytesMax = 256;
inline constexpr size_t kElectionValueBytesMax = size_t{64} << 10;
inline constexpr uint32_t kLockDelayMsMax = 60'000;

enum class ClaimKind : uint8_t { kLock = 0, kElection = 1 };

struct ClaimRecord {
  ClaimKind kind = ClaimKind::kLock;
  uint32_t lock_delay_ms = 0;
  std::string note;
  // An election claim keeps its candidate's priority and age, in case it is turned back into a candidate record.
  int32_t priority = 0;
  LogIndex campaign_index;
  friend bool operator==(const ClaimRecord&, const ClaimRecord&) = default;
};
inline constexpr std::string_view kClaimRecordPrefix = "claim/";
[[nodiscard]] std::string claim_record_key(ByteView claim);
[[nodiscard]] std::string encode(const ClaimRecord& record);
[[nodiscard]] bool decode(ByteView bytes, ClaimRecord& out);

struct CandidateRecord {
  int32_t priority = 0;
  std::string value;
  LogIndex campaign_index;  // the log index of the original campaign; zero if that is the entry that wrote this record
  friend bool operator==(const CandidateRecord&, const CandidateRecord&) = default;
};
inline constexpr std::string_view kCandidateRecordPrefix = "candidate/";
[[nodiscard]] std::string candidate_record_key(ByteView name, SessionId session);
[[nodiscard]] bool decode_candidate_key(ByteView key, std::string& name, SessionId& session);
[[nodiscard]] std::string encode(const CandidateRecord& record);
[[nodiscard]] bool decode(ByteView bytes, CandidateRecord& out);

struct ReleaseRequestRecord {
  int64_t token = 0;  // the request applies only to the claim with this fencing token
  bool forced = false;
  std::string note;
  friend bool operator==(const ReleaseRequestRecord&, const ReleaseRequestRecord&) = default;
};
inline constexpr std::string_view kReleaseRequestRecordPrefix = "request/";
[[nodiscard]] std::string release_request_record_key(ByteView claim);
[[nodiscard]] std::string encode(const ReleaseRequestRecord& record);
[[nodiscard]] bool decode(ByteView bytes, ReleaseRequestRecord& out);

inline constexpr std::string_view kExpireRecordPrefix = "expire/";
[[nodiscard]] inline std::string expire_record_key(ByteView claim) {
  return std::string(kExpireRecordPrefix).append(claim);
}

// Returns an error message if `name` is not a valid name for a lock or election. A valid name has 1 to kNameBytesMax
// bytes of UTF-8, contains no zero byte and does not start with kReservedKeyPrefix.
[[nodiscard]] std::optional<std::string_view> validate_name(ByteView name);

}  // namespace conclave::coordination
