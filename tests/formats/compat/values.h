// The contents of the golden files: memberships, and commands of every kind in an order in which each takes effect.
#pragma once

#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/membership.h"
#include "keyspace/commands/command.h"
#include "keyspace/keyspace.h"

namespace conclave::compat {

struct WrittenCommand {
  std::string name;
  keyspace::CommandHeader header;
  std::string body;
  [[nodiscard]] SharedBytes bytes() const { return keyspace::encode_command(header, body); }
};
[[nodiscard]] std::vector<WrittenCommand> written_commands();
// The commands start at log index 2, after the configuration, and all have this term.
inline constexpr Term kTerm{1};
inline constexpr LogIndex kFirstCommand{2};

// Applies commands begin..end of the list; each must succeed.
void apply_commands(keyspace::Keyspace& keyspace, size_t begin, size_t end);

// These return three plain voters, and a joint configuration with every role.
[[nodiscard]] Membership three_voters();
[[nodiscard]] Membership joint_membership();

}  // namespace conclave::compat
