// The in-memory layout of a key and of one version of a key. Each is a single allocation, followed by its bytes, and is
// owned by Store.
#pragma once

#include <cstdint>
#include <cstring>

#include "base/assert.h"
#include "base/bytes.h"

namespace conclave::keyspace {

struct Key;

// A value or tombstone written to one key by one revision. It is immutable except for the link to the previous version,
// which compaction clears, and for kMovedClaimFlag.
struct Version {
  int64_t mod;      // the revision that wrote this version
  int64_t create;   // the revision that last created the key; 0 for a tombstone
  int64_t version;  // the number of writes since the key was created; 0 for a tombstone
  Version* previous;
  Key* key;
  uint32_t value_size;
  uint32_t sub_revision_and_flags;  // the event's index within its revision, with three flags in the top bits
  // The struct is followed by an 8-byte lease id if kHasLeaseFlag is set, and then by the value.

  static constexpr uint32_t kTombstoneFlag = uint32_t{1} << 31;
  static constexpr uint32_t kHasLeaseFlag = uint32_t{1} << 30;
  // Caches that the key has a record (tables/moved_claim_record.h). It is in neither snapshots nor digests.
  static constexpr uint32_t kMovedClaimFlag = uint32_t{1} << 29;
  static constexpr uint32_t kSubRevisionMax = kMovedClaimFlag - 1;

  [[nodiscard]] bool is_tombstone() const { return (sub_revision_and_flags & kTombstoneFlag) != 0; }
  [[nodiscard]] bool is_moved_claim() const { return (sub_revision_and_flags & kMovedClaimFlag) != 0; }
  // Returns whether the key has a place in the line of the lock or election directly above it.
  [[nodiscard]] bool is_in_line() const { return (sub_revision_and_flags & (kHasLeaseFlag | kMovedClaimFlag)) != 0; }
  [[nodiscard]] uint32_t sub_revision() const { return sub_revision_and_flags & kSubRevisionMax; }
  [[nodiscard]] int64_t lease() const {
    if ((sub_revision_and_flags & kHasLeaseFlag) == 0) return 0;
    int64_t lease;
    std::memcpy(&lease, trailing_bytes(), sizeof(lease));
    return lease;
  }
  [[nodiscard]] ByteView value() const { return {trailing_bytes() + lease_bytes(), value_size}; }
  [[nodiscard]] size_t allocated_bytes() const { return sizeof(Version) + lease_bytes() + value_size; }
  [[nodiscard]] char* trailing_bytes() { return reinterpret_cast<char*>(this + 1); }
  [[nodiscard]] const char* trailing_bytes() const { return reinterpret_cast<const char*>(this + 1); }

 private:
  [[nodiscard]] size_t lease_bytes() const {
    return (sub_revision_and_flags & kHasLeaseFlag) != 0 ? sizeof(int64_t) : 0;
  }
};
static_assert(sizeof(Version) == 48, "the documented memory use per key depends on this size");

struct Key {
  Version* head;  // the newest version; never null while the key is in the tree
  uint32_t size;
  // What the command that last deleted the key has noted, for the observers of this server. It is in neither snapshots
  // nor digests, and is zero if nothing is known.
  uint8_t deletion_note;
  // The key's `size` bytes follow this struct in memory.

  [[nodiscard]] ByteView bytes() const { return {reinterpret_cast<const char*>(this + 1), size}; }
  [[nodiscard]] size_t allocated_bytes() const { return sizeof(Key) + size; }
};
static_assert(sizeof(Key) == 16, "the documented memory use per key depends on this size");

// Reading at this revision includes unpublished versions, so a command sees its own writes.
inline constexpr int64_t kHeadRevision = INT64_MAX;

}  // namespace conclave::keyspace
