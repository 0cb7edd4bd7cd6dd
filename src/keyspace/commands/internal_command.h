// Encoders and bounded decoders for the commands that are not etcd requests: opening a session, expiring leases, and
// internal commands, which change keys, system records and leases atomically under guards. Decoded values are views
// into the input.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "keyspace/common/requests.h"

namespace conclave::keyspace {

// Opens a session and grants its lease in one entry. The session ends when the lease does. A retry with the same secret
// hash and lease succeeds without changing anything.
struct SessionOpen {
  SessionId session;
  LeaseId lease;
  int64_t ttl_ms = 0;
  ByteView secret_hash;  // exactly kSecretHashBytes long
  ByteView description;  // at most kSessionDescriptionBytesMax
};
void encode(const SessionOpen& open, std::string& out);
[[nodiscard]] bool decode(ByteView bytes, SessionOpen& out);

// The body of kLeaseExpire lists at most kExpireLeasesMax leases. Leases that no longer exist are skipped at apply.
void encode_expire(const std::vector<LeaseId>& leases, std::string& out);
[[nodiscard]] bool decode_expire(ByteView bytes, std::vector<LeaseId>& out);

// A precondition of an internal command. All guards are evaluated before anything changes.
struct Guard {
  enum class Kind : uint8_t {
    kCompare = 1,        // etcdserverpb.Compare over keys
    kRecordVersion = 2,  // the system record `key` was last written at log index `number`, or is absent if that is 0
    kLease = 3,          // lease `number` exists
    kLeaseAbsent = 4,    // lease `number` does not exist
    kSession = 5,        // session `number` exists
    // These two are about the leased keys directly below the prefix `key`, and need feature level 10.
    kNoNewerClaim = 6,  // none was created after revision `number`
    kNoGroup = 7,       // the oldest is not a group's member: a session's key that is not named after the session
    // No key without a lease lies directly below the prefix `key`. This needs feature level 13, and fails with
    // kPlainKeyBelowName, because planning the command again would not help.
    kNoPlainChild = 8,
  };
  Kind kind = Kind::kCompare;
  ByteView key;  // the record's key for kRecordVersion, or the encoded Compare for kCompare
  uint64_t number = 0;
  Compare compare;  // decoded from `key` for kCompare
};

struct InternalOperation {
  enum class Kind : uint8_t {
    kPut = 1,  // writes `key` with `value` and `lease`; `ignore_value` keeps the old value
    // Deletes [key, range_end); given one key and a lease, only if the key is attached to it. The first byte of `value`
    // becomes Key::deletion_note.
    kDelete = 2,
    kRecordPut = 3,     // writes the system record `key`, attached to `lease` if that is set
    kRecordDelete = 4,  // deletes the system record `key`
    kLeaseGrant = 5,    // grants `lease` with a TTL of `milliseconds`
    kLeaseRevoke = 6,   // revokes `lease` and deletes everything attached to it at this point
    // 7 is reserved.
    // Like kRecordPut, but appends the keyspace's revision after the command to the value, as a varint. A record can so
    // refer to a key that the same command writes. This needs feature level 6.
    kRecordPutWithRevision = 8,
    // Raises the keyspace's revision to the varint in `value`, unless it is higher already. It must be the command's
    // only operation. This needs feature level 7.
    kRaiseRevision = 9,
    // The operations after it write at a later revision than those before it. This needs feature level 8.
    kNextRevision = 10,
  };
  Kind kind = Kind::kPut;
  bool ignore_value = false;
  ByteView key;
  ByteView range_end;
  ByteView value;
  LeaseId lease;
  int64_t milliseconds = 0;
};

// The highest revision that kRaiseRevision accepts, which leaves room for all later ones.
inline constexpr uint64_t kRaisedRevisionMax = uint64_t{1} << 61;

// An internal command is applied atomically, and in one revision unless it has kNextRevision. A command without
// operations only records its session's sequence number as applied.
struct InternalCommand {
  std::vector<Guard> guards;
  std::vector<InternalOperation> operations;
  void clear() {
    guards.clear();
    operations.clear();
  }
};
void encode(const InternalCommand& command, std::string& out);
// Fails with kMalformed, kTooManyOperations (see limits.h), kEmptyKey or kDuplicateKey.
[[nodiscard]] ErrorId decode(ByteView bytes, InternalCommand& out);

}  // namespace conclave::keyspace
