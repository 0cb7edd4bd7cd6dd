// Retires the sessions of a state from which a new cluster will begin (coordination/common/retired_sessions.h).
#pragma once

#include "base/time.h"
#include "keyspace/keyspace.h"

namespace conclave::node {

// Takes every session out of the lines in which it waits, ends those that then hold nothing, and marks the others. No
// replica may be using `keyspace`. Its applied index and its revision advance, equally for equal states.
void retire_sessions(keyspace::Keyspace& keyspace);
// Makes the new cluster grant nothing until its leader has led for that long. The conditions are the same.
void pause_grants(keyspace::Keyspace& keyspace, Duration length);

}  // namespace conclave::node
