// Turns a failing schedule into a short scenario. Each trial runs in a child process, because it may fail an assertion.
#pragma once

#include <string>

#include "tests/consensus/search/schedule.h"

namespace conclave::search {

// Removes steps and remaining faults as long as the schedule fails in the same way, and prints what is left to standard
// output, as a scenario for src/raft/testdata. `failure` is a violation or the message of a failed assertion.
void print_shrunk_scenario(const Theme& theme, Schedule schedule, const std::string& failure);

}  // namespace conclave::search
