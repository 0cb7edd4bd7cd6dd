// Tells people who start Conclave with etcd's flags what to use instead.
#pragma once

#include <span>
#include <string>
#include <vector>

namespace conclave::cli {

// Prints one line to stderr for each of etcd's server flags among `words`, apart from those that Conclave has too.
void explain_etcd_flags(std::span<const char* const> words);
// Returns one line for each variable in the environment that stands for such a flag.
[[nodiscard]] std::vector<std::string> explain_etcd_variables();

}  // namespace conclave::cli
