// The encoding of a command in the log: a small versioned header, then the body. For etcd requests the body is the
// client's bytes, unchanged. Values that all replicas must agree on (ids, TTLs) are chosen by the proposer and stored
// in the header. Never renumber anything here: later releases read these entries.
//
//   u8 version = 1, u8 kind, u8 flags, then the fields selected by the flags, each a varint:
//   origin: node, boot, request | session: id, incarnation, sequence | term | lease: id as two's complement, ttl ms
//   | rules | user | lease keys: length-prefixed | owner
//   then the body up to the end.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/types.h"
#include "keyspace/tables/namespaces.h"

namespace conclave::keyspace {

enum class CommandKind : uint8_t {
  kPut = 1,          // etcdserverpb.PutRequest
  kDeleteRange = 2,  // etcdserverpb.DeleteRangeRequest
  kTxn = 3,          // etcdserverpb.TxnRequest
  kCompact = 4,      // etcdserverpb.CompactionRequest
  kLeaseGrant = 5,   // etcdserverpb.LeaseGrantRequest; the lease id and TTL come from the header
  kLeaseRevoke = 6,  // etcdserverpb.LeaseRevokeRequest
  kLeaseExpire = 7,  // expires many leases, each in its own revision (internal_command.h)
  // 8 is reserved and must not be reused.
  kSessionOpen = 9,  // SessionOpen in internal_command.h
  kInternal = 10,    // InternalCommand in internal_command.h
};

// A CommandHeader::rules_version for commands that need no permission and so apply under any access rules.
inline constexpr uint64_t kAnyRulesVersion = UINT64_MAX;
// It stands for "default" there, because zero means that the field is absent.
inline constexpr NamespaceId kCallerInDefault{UINT64_MAX};

struct CommandHeader {
  CommandKind kind = CommandKind::kPut;
  // The proposing server, its boot count and its request id. They are copied into the reply so that the server can find
  // the waiting client.
  NodeId origin;
  BootNumber boot;
  uint64_t request = 0;
  // Zero if the command belongs to no session, in which case it is not deduplicated.
  SessionId session;
  uint64_t incarnation = 0;
  uint64_t sequence = 0;
  // Set if a leader derived the command from its local state. The command then has no effect unless its log entry has
  // this term.
  Term term;
  // For kLeaseGrant: the lease id and TTL, chosen by the proposer.
  LeaseId lease;
  int64_t ttl_ms = 0;
  // The version of the access rules that the command was authorized under (clearance.h). A command with an origin has
  // no effect unless this version is still current. This field and the next two are unset until access control is first
  // enabled.
  uint64_t rules_version = 0;
  // The caller, if the command opens a session or has `lease_keys`.
  uint64_t user = 0;
  // An encoded KeySet: the command has no effect unless the keys of all leases that it names lie within it.
  std::optional<ByteView> lease_keys;
  // The namespace of the lease or session that the command creates. It is set from feature level 7 on. With
  // `lease_keys` it is the caller's namespace, and the command has no effect on another's lease without keys.
  NamespaceId owner;
  friend bool operator==(const CommandHeader&, const CommandHeader&) = default;
};

struct Command {
  CommandHeader header;
  ByteView body;
};

void encode_header(const CommandHeader& header, std::string& out);
[[nodiscard]] SharedBytes encode_command(const CommandHeader& header, ByteView body);
// Looks only at the kind, so the command may still be malformed.
[[nodiscard]] bool has_kind(ByteView bytes, CommandKind kind);
// Returns false if the bytes are malformed or have an unknown version. `out` holds views into `bytes`.
[[nodiscard]] bool decode_command(ByteView bytes, Command& out);

}  // namespace conclave::keyspace
