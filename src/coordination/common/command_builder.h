// Builds an internal command (keyspace/commands/internal_command.h) from guards and operations. It copies its
// arguments.
#pragma once

#include <string>

#include "base/bytes.h"
#include "base/types.h"
#include "keyspace/common/requests.h"

namespace conclave::coordination {

class CommandBuilder {
 public:
  // ---- Guards. The reply identifies a failed guard by its zero-based position. ----
  // Requires that the key has this create revision. Revision zero requires that the key does not exist.
  CommandBuilder& if_create_revision(ByteView key, Revision create);
  // Requires that the key exists and is attached to this lease.
  CommandBuilder& if_attached_to_lease(ByteView key, LeaseId lease);
  // Requires that the key has this mod revision. Revision zero requires that the key does not exist.
  CommandBuilder& if_mod_revision(ByteView key, Revision mod);
  // Requires that the key's mod revision is lower than this one, or that the key does not exist.
  CommandBuilder& if_mod_revision_below(ByteView key, Revision mod);
  // Requires that the key exists and has this value.
  CommandBuilder& if_value(ByteView key, ByteView value);
  // Requires that no key in [prefix, prefix_end) was created after this revision.
  CommandBuilder& if_none_created_after(ByteView prefix, ByteView prefix_end, Revision revision);
  // These two are about the leased keys directly below the prefix.
  CommandBuilder& if_no_claim_created_after(ByteView prefix, Revision revision);
  CommandBuilder& if_no_group(ByteView prefix);
  // If a key without a lease lies directly below the prefix, the command fails with kPlainKeyBelowName.
  CommandBuilder& if_no_plain_child(ByteView prefix);
  // Requires that the record was last written at this log index. Index zero requires that the record does not exist.
  CommandBuilder& if_record_written_at(ByteView key, LogIndex index);
  CommandBuilder& if_lease_exists(LeaseId lease);
  CommandBuilder& if_no_lease(LeaseId lease);

  // ---- Operations ----
  CommandBuilder& put(ByteView key, ByteView value, LeaseId lease);
  // Attaches the key to another lease without changing its value or create revision.
  CommandBuilder& move(ByteView key, LeaseId lease);
  // If `lease` is set, the key is deleted only if it is attached to that lease.
  CommandBuilder& erase(ByteView key, LeaseId lease = {});
  // The note becomes keyspace::Key::deletion_note.
  CommandBuilder& erase_with_note(ByteView key, uint8_t note);
  CommandBuilder& put_record(ByteView key, ByteView value, LeaseId lease);
  // Appends the revision of this command to the value, as a varint.
  CommandBuilder& put_record_with_revision(ByteView key, ByteView value);
  CommandBuilder& erase_record(ByteView key);
  CommandBuilder& grant(LeaseId lease, int64_t ttl_ms);
  CommandBuilder& revoke(LeaseId lease);
  // It must be the only operation.
  CommandBuilder& raise_revision(Revision revision);
  // The operations that follow get a later revision.
  CommandBuilder& next_revision();

  [[nodiscard]] std::string build() const;

 private:
  struct Operation {
    uint8_t kind = 0;
    bool ignore_value = false;
    ByteView key;
    ByteView value;
    LeaseId lease;
    int64_t milliseconds = 0;
  };
  void append_guard(uint8_t kind, ByteView key, uint64_t number);
  CommandBuilder& append_compare(const keyspace::Compare& compare);
  void append_operation(const Operation& operation);

  std::string guards_;
  std::string operations_;
  uint64_t guard_count_ = 0;
  uint64_t operation_count_ = 0;
};

}  // namespace conclave::coordination
