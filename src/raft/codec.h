// Encodes and decodes Raft messages (docs/internals/formats/peer.md). The decoder checks only the syntax, and
// Raft::step() validates the content.
#pragma once

#include <string>
#include <vector>

#include "base/error.h"
#include "raft/message.h"

namespace conclave::raft {

// Appends the message to `out`.
void encode(const Message& message, std::string& out);

// A message together with the memory that it points into. It can be moved; use copy_of() to copy it.
class OwnedMessage {
 public:
  OwnedMessage() = default;
  OwnedMessage(OwnedMessage&&) = default;
  OwnedMessage& operator=(OwnedMessage&&) = default;
  [[nodiscard]] static OwnedMessage copy_of(const Message& message);
  // Fails with kMalformed or kVersion. Allocations are bounded by the size of the input.
  [[nodiscard]] static Result<OwnedMessage> decode(ByteView bytes);

  [[nodiscard]] const Message& message() const { return message_; }

 private:
  void adopt_entries(const EntrySlices& entries);

  Message message_;
  std::vector<Entry> entries_;
  std::string bytes_;
};

}  // namespace conclave::raft
