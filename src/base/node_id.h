// Derives ids from names by hashing, so that no coordination is needed to assign them.
#pragma once

#include <string_view>

#include "base/types.h"

namespace conclave {

// Returns a well-mixed hash that is never zero.
[[nodiscard]] uint64_t hash_of_text(std::string_view text);

// Returns a server's id. Pass the name of a founding member, or the peer address ("HOST:PORT") of a later member.
[[nodiscard]] NodeId node_id_of(std::string_view name);

}  // namespace conclave
