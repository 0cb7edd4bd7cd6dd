// Simulates a faulty but authenticated peer, which sends well-formed Raft messages with altered fields.
#pragma once

#include <vector>

#include "base/random.h"
#include "raft/message.h"

namespace conclave::sim {

// Changes one to three numeric fields of the message or its entries by small or large amounts. Changed entries are
// stored in `entries`, which must outlive the message.
void mutate_message(raft::Message& message, std::vector<Entry>& entries, Random& random);

}  // namespace conclave::sim
